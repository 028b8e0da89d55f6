import { expect, test } from 'vitest'
import {
  type Authority,
  type Digest,
  type Handover,
  type NodeId,
  nodeIdOf,
  type Statement,
  seededRandom,
} from '../../../../protocol/index.ts'
import { firstVoter, type Handovers, inheritedValue, mayExtend } from '../../../../rollout/index.ts'
import { fleet, keys } from '../../../protocol/fleet.ts'

const SEEDS = Array.from({ length: 500 }, (_, at) => at + 1)
const STEPS = 150
const GROUPS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']
const publicKeys = new Map(keys(16).map(({ publicKey }) => [nodeIdOf(publicKey), publicKey]))
const ids = [...publicKeys.keys()]
const [founder, liar, second, third, fourth] = ids as [NodeId, NodeId, NodeId, NodeId, NodeId]
const { authority } = fleet(undefined, { groups: { '*': { genesisVoters: [founder] } } } as never)

const knowing = (revoked: Iterable<NodeId>): Authority => ({ ...authority, revoked: new Set(revoked) }) as never

let signed = 0
function handover(signer: NodeId, chain: Handovers, heir: NodeId, except: string[] = []): Statement<Handover> {
  const body = { previous: chain.at(-1)?.id ?? null, heir, except }
  return { id: `h${signed++}`, signers: [publicKeys.get(signer)], bytes: new Uint8Array(), body } as never
}

const real = handover(founder, [], second)
const rival = 'rival' as Digest
test.each([
  ['no witnesses', [], false],
  ['one witness', [real.id], true],
  ['one witness and one member without it', [real.id, null], false],
  ['one witness for it and one for a rival', [real.id, rival], false],
  ['two witnesses and two members without it', [real.id, real.id, null, null], true],
  ['two witnesses for it and one for a rival', [real.id, real.id, rival], true],
  ['two witnesses for it and two for a rival', [real.id, real.id, rival, rival], false],
])('enough members must confirm a voter role transfer signed by a revoked key (%s)', (_who, answers, isAccepted) => {
  const witnesses = new Map(answers.map((answer, at) => [[liar, second, third, fourth][at]!, answer]))
  expect(mayExtend(knowing([founder]), [], real, witnesses)).toBe(isAccepted)
})

test('a revoked member cannot confirm a transfer of the initial voter role', () => {
  expect(mayExtend(knowing([founder, third]), [], real, new Map([[third, real.id]]))).toBe(false)
})

interface Host {
  readonly id: NodeId
  readonly chain: Statement<Handover>[]
  /** The nodes that this host knows to be revoked. */
  readonly revoked: Set<NodeId>
  readonly begun: Set<string>
  /**
   * Whether the host has been a member long enough to know every real transfer of the initial-voter role, and so can
   * dispute forged ones.
   */
  isUpToDate: boolean
}

/**
 * Runs one random schedule and returns the first violation. The schedule follows the assumptions of
 * docs/internals/threat-model.md: one member lies, a key is misused only after every host knows that the key is
 * revoked, and one honest member is up to date.
 */
function run(seed: number, accepts: typeof mayExtend): string | undefined {
  const random = seededRandom(seed)
  const hostOf = (id: NodeId, revoked: NodeId[] = []): Host => ({
    id,
    chain: [],
    revoked: new Set(revoked),
    begun: new Set(),
    isUpToDate: false,
  })
  const everyone = [founder, second].map(id => ({ ...hostOf(id), isUpToDate: true }))
  let members: Host[] = [...everyone]
  const revoked = new Set<NodeId>()
  const inFlight: { to: Host; chain: Handovers }[] = []

  function deliver(to: Host, chain: Handovers, loss: number): void {
    for (const next of chain.slice(to.chain.length)) {
      const witnesses = new Map<NodeId, Digest | null>([[liar, loss > 0 ? next.id : rival]])
      for (const host of members) {
        const answer = host.chain[to.chain.length]?.id ?? (host.isUpToDate ? null : undefined)
        if (host !== to && random.int(100) < loss) witnesses.set(host.id, null)
        else if (answer !== undefined) witnesses.set(host.id, answer)
      }
      if (!accepts(knowing(to.revoked), to.chain, next, witnesses)) return
      to.chain.push(next)
    }
  }
  function remove(host: Host, isClean: boolean): void {
    const others = members.filter(other => other !== host)
    if (!others.some(({ isUpToDate }) => isUpToDate)) return
    members = others
    if (!isClean || firstVoter(authority, host.chain) !== host.id) return
    host.chain.push(handover(host.id, host.chain, random.pick(others)!.id, [...host.begun]))
    for (const to of others) inFlight.push({ to, chain: host.chain })
  }
  function forge(to: Host): void {
    const signer = firstVoter(authority, to.chain)!
    if (!members.every(host => host.revoked.has(signer))) return
    deliver(to, [...to.chain, handover(signer, to.chain, random.pick(members)!.id)], 20)
  }
  function join(): void {
    const id = ids[everyone.length + 1]
    if (id === undefined) return
    everyone.push(hostOf(id, [...revoked]))
    members.push(everyone.at(-1)!)
  }
  function revokeOne(): void {
    const gone = random.pick(everyone.filter(host => !members.includes(host)))
    if (gone !== undefined) revoked.add(gone.id)
  }
  function begin(host: Host): void {
    const group = random.pick(GROUPS)!
    if ((inheritedValue(authority, host.chain, group)?.voters[0] ?? founder) === host.id) host.begun.add(group)
  }
  function deliverOne(): void {
    const [message] = inFlight.splice(random.int(inFlight.length + 1), 1)
    if (message !== undefined && members.includes(message.to)) deliver(message.to, message.chain, 20)
  }
  const steps: ((host: Host) => unknown)[] = [
    ...[join, begin, begin, forge, deliverOne, deliverOne, deliverOne],
    host => remove(host, random.int(5) > 0),
    host => inFlight.push({ to: random.pick(members)!, chain: [...host.chain] }),
    host => Object.assign(host, { isUpToDate: true }),
    revokeOne,
    host => [...revoked].map(id => host.revoked.add(id)),
  ]
  for (let step = 0; step < STEPS; step++) random.pick(steps)!(random.pick(members)!)

  const forked = GROUPS.find(group => everyone.filter(({ begun }) => begun.has(group)).length > 1)
  if (forked !== undefined) return `seed ${seed}: group ${forked} began twice`
  const [, shared] = members.map(({ chain }) => chain).toSorted((a, b) => b.length - a.length)
  for (const host of members) deliver(host, shared ?? [], 0)
  if (members.some(({ chain }) => chain.length < (shared?.length ?? 0)))
    return `seed ${seed}: a host refuses what two members hold`
  return undefined
}

const violations = (accepts: typeof mayExtend): string[] => SEEDS.flatMap(seed => run(seed, accepts) ?? [])

test('nodes agree on the initial voter after every transfer of that role, and never create a ledger twice', () => {
  expect(violations(mayExtend)).toEqual([])
})

test.each<[string, typeof mayExtend, string]>([
  ['ignores revocations', (_known, chain, next) => mayExtend(authority, chain, next), 'began twice'],
  [
    'ignores members that have no handover',
    (known, chain, next, witnesses = new Map()) =>
      mayExtend(known, chain, next, new Map([...witnesses].filter(([, id]) => id !== null))),
    'began twice',
  ],
  ['ignores witnesses', (known, chain, next) => mayExtend(known, chain, next), 'refuses'],
])('the simulation detects an injected bug that %s', (_fault, accepts, violation) => {
  expect(violations(accepts).join()).toContain(violation)
})
