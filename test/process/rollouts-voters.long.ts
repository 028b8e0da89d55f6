import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { AuditList, LedgerView, MemberView } from '../../protocol/index.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

// Tests how real daemons handle the permanent loss of ledger voters.

const GROUP = ['--group', 'web']
const LAYERS = { app: { driver: 'process', command: ['sleep', '3600'], stopTimeout: '1s' } }

/** A group of hosts that run shop:v1, with a given number of voters. */
interface Electorate {
  readonly box: Sandbox
  readonly daemons: Map<string, Daemon>
  /** Daemons that were killed and not restarted. */
  readonly lost: Map<string, Daemon>
  ledger(from?: string): Promise<LedgerView>
  /** Returns the sorted names of the voters. */
  voters(from?: string): Promise<string[]>
  lose(name: string): Promise<void>
  start(from: string, version: string, ...flags: string[]): Promise<CtlResult>
}

async function electorate(hosts: number, count: number): Promise<Electorate> {
  const box = await sandbox()
  const list = await box.fleet(hosts, () => ({ group: 'web', layers: LAYERS }))
  const daemons = new Map(list.map(daemon => [daemon.name, daemon]))
  const all: Electorate = {
    box,
    daemons,
    lost: new Map(),
    ledger: (from = 'n0') => daemons.get(from)!.json<LedgerView>('ledger', 'show', 'web'),
    voters: async from => (await all.ledger(from)).voters.map(({ name }) => name).sort(),
    async lose(name) {
      const daemon = daemons.get(name)!
      daemon.kill('SIGKILL')
      await daemon.exited()
      daemons.delete(name)
      all.lost.set(name, daemon)
      const [other] = daemons.values()
      await eventually(`${name} to be seen as failed`, async () => {
        const { members } = await other!.json<{ members: MemberView[] }>('members')
        return members.some(member => member.name === name && member.status === 'failed')
      })
    },
    start: (from, version, ...flags) =>
      daemons
        .get(from)!
        .ctl(
          ...['--timeout', '60s', 'rollout', 'start', ...GROUP, '--layer', 'app', '--image', `shop:${version}`],
          ...['--min-healthy', '100ms', '--deadline', '20s', ...flags],
        ),
  }
  await eventually('the ledger to have its voters', async () => (await all.voters()).length === count, { seconds: 60 })
  for (const version of ['v1', 'v2']) {
    mkdirSync(join(box.dir, version))
    writeFileSync(join(box.dir, version, 'version'), version)
    await list[0]!.json('image', 'build', join(box.dir, version), '--name', 'shop', '--version', version)
  }
  expect(await all.start('n0', 'v1', '--strategy', 'at-once')).toMatchObject({ code: 0 })
  return all
}

describe('permanent loss of one of three voters', () => {
  let all: Electorate
  beforeAll(async () => {
    all = await electorate(4, 3)
  })
  afterAll(() => all?.box.close())

  test('replaces a written-off voter, so that the quorum survives a second failure', async () => {
    const before = await all.voters()
    const [first, second] = before.filter(name => name !== 'n0') as [string, string]
    const spare = [...all.daemons.keys()].find(name => !before.includes(name))!
    await all.lose(first)
    expect((await all.ledger()).epoch).toBe(2)
    const written = await all.daemons.get('n0')!.ctl('node', 'write-off', first, '--reason', 'its disk is dead')
    expect(written).toMatchObject({ code: 0 })
    const voters = ['n0', second, spare].sort()
    await eventually('the spare host to vote', async () => (await all.voters()).join() === voters.join())
    await all.lose(second)
    expect(await all.voters()).toEqual(voters)
    expect(await all.ledger()).toMatchObject({ phase: 'done', generation: 1 })
    // A failed host counts against the budget, but a written-off host does not.
    expect(await all.start('n0', 'v2', '--max-unavailable', '1', '--detach')).toMatchObject({ code: 0 })
    const back = await all.daemons.get('n0')!.ctl('node', 'write-off', second, '--reason', 'so is its')
    expect(back).toMatchObject({ code: 0 })
    await eventually('the rollout to be done', async () => (await all.ledger()).phase === 'done')
  })
})

describe('permanent loss of the founding node', () => {
  let all: Electorate
  beforeAll(async () => {
    all = await electorate(4, 3)
  })
  afterAll(() => all?.box.close())

  /**
   * Asserts that each host in `names` can read the ledger within 15 s, and that the ledger lists `voters`. The limit
   * catches a host that waits for lost voters to time out, which takes most of a minute.
   */
  const answers = async (names: readonly string[], voters: string): Promise<void> => {
    for (const from of names)
      await eventually(`${from} to find the ledger`, async () => (await all.voters(from)).join() === voters, {
        seconds: 15,
      })
  }

  test('restarted and new hosts find the ledger after the founder is written off', async () => {
    await all.lose('n0')
    const n1 = all.daemons.get('n1')!
    const [founder] = (await all.ledger('n1')).voters.filter(({ name }) => name === 'n0')
    expect(await n1.ctl('node', 'write-off', founder!.node, '--reason', 'its disk is dead')).toMatchObject({ code: 0 })
    await eventually('the others to vote', async () => (await all.voters('n1')).join() === 'n1,n2,n3')
    const names = [...all.daemons.keys()]
    for (const name of names) all.daemons.get(name)!.kill('SIGKILL')
    for (const name of names) {
      await all.daemons.get(name)!.exited()
      all.daemons.set(name, await all.daemons.get(name)!.restart())
    }
    await answers(names, 'n1,n2,n3')
    const { token } = await all.daemons.get('n1')!.json<{ token: string }>('invite', '--ttl', '1h')
    all.daemons.set('n4', await all.box.start({ name: 'n4', join: [token], group: 'web', layers: LAYERS }))
    await answers(['n4'], 'n1,n2,n3')
    await eventually('the host that joined to run what the group runs', async () => {
      const { members } = await all.daemons.get('n4')!.json<{ members: MemberView[] }>('members')
      const target = (await all.ledger('n4')).targets.app
      return members.find(({ name }) => name === 'n4')?.layers[0]?.digest === target
    })
  })
})

describe('permanent loss of three of five voters', () => {
  let all: Electorate
  let gone: string[]
  let left: string[]
  beforeAll(async () => {
    all = await electorate(5, 5)
    gone = ['n1', 'n3', 'n4']
    left = ['n0', 'n2']
  })
  afterAll(() => all?.box.close())

  const recover = (...args: string[]): Promise<CtlResult> =>
    all.daemons.get('n2')!.ctl('--timeout', '60s', 'ledger', 'recover', 'web', '--reason', 'the rack burnt', ...args)
  const named = (): string[] => gone.flatMap(name => ['--lost', name])

  test('rejects a ledger recovery if a quorum still responds, or if --lost omits a lost voter', async () => {
    const whole = await recover('--lost', 'n1')
    expect(whole).toMatchObject({ code: 5, stderr: expect.stringMatching(/5 of the 5 voters .* is not lost/) })
    for (const name of gone) await all.lose(name)
    expect(await all.daemons.get('n0')!.ctl('ledger', 'show', 'web')).toMatchObject({ code: 7 })
    const unnamed = await recover('--lost', 'n1')
    expect(unnamed).toMatchObject({
      code: 5,
      stderr: expect.stringContaining('do not answer; confirm that each is powered off'),
    })
    for (const name of gone) expect(unnamed.stderr).toContain(`--lost ${name}`)
    const alive = await recover(...named(), '--lost', 'n0')
    expect(alive).toMatchObject({ code: 5, stderr: expect.stringContaining('n0 is not an unreachable voter') })
    const other = join(all.box.dir, 'other.key')
    expect((await all.daemons.get('n0')!.ctl('key', 'new', '--key', other)).code).toBe(0)
    expect(await recover('--key', other, ...named())).toMatchObject({ code: 5 })
  })

  test('a signed recovery locks out the lost voters and rebuilds the ledger on the surviving hosts', async () => {
    const recovered = await recover(...named())
    expect(recovered.code, recovered.stderr).toBe(0)
    await eventually('all to have given back their permits', async () => (await all.ledger()).permits.length === 0)
    for (const from of left) {
      const ledger = await all.ledger(from)
      expect(ledger).toMatchObject({ phase: 'aborted', generation: 101, reason: 'the rack burnt' })
      expect(ledger.epoch).toBeGreaterThanOrEqual(1_000_000)
      expect(ledger.fenced).toHaveLength(3)
      expect(ledger.nextToken).toBeGreaterThan(1_000_000)
      expect(left).toEqual(expect.arrayContaining(ledger.voters.map(({ name }) => name)))
      // The running image remains the group's target.
      expect(Object.keys(ledger.targets)).toEqual(['app'])
    }
    const { entries } = await all.daemons.get('n0')!.json<AuditList>('audit', 'list', '--kind', 'recovery')
    expect(entries).toMatchObject([{ subject: 'web', text: expect.stringMatching(/3 lost voters: the rack burnt/) }])
  })

  test('a recovered group completes a rollout after all survivors are killed and restarted', async () => {
    for (const name of left) all.daemons.get(name)!.kill('SIGKILL')
    for (const name of left) {
      await all.daemons.get(name)!.exited()
      all.daemons.set(name, await all.daemons.get(name)!.restart())
    }
    await eventually('a majority to answer', async () => (await all.ledger()).generation === 101)
    const started = await all.start('n0', 'v2', '--detach')
    expect(started.code, started.stderr).toBe(0)
    await eventually('both to run v2', async () => {
      const { phase, generation } = await all.ledger()
      return phase === 'done' && generation === 102
    })
  })

  test('a lost voter that returns accepts the recovery and no longer votes', async () => {
    const back = await all.lost.get('n1')!.restart()
    all.daemons.set('n1', back)
    await eventually('it to have heard of the recovery', async () => {
      const { entries } = await back.json<AuditList>('audit', 'list', '--kind', 'recovery')
      return entries.length === 1
    })
    const { epoch, voters, fenced } = await all.ledger('n1')
    expect(epoch).toBeGreaterThanOrEqual(1_000_000)
    expect(voters.map(({ name }) => name)).not.toContain('n1')
    const { id } = await back.json<{ id: string }>('info')
    expect(fenced).toContain(id)
  })
})

test("a group created after the fleet's first host is lost needs a ledger recovery before any rollout", async () => {
  const all = await electorate(3, 3)
  try {
    const { id } = await all.daemons.get('n0')!.json<{ id: string }>('info')
    await all.lose('n0')
    for (const name of ['n1', 'n2']) all.daemons.set(name, await all.daemons.get(name)!.restart({ group: 'db' }))
    const n1 = all.daemons.get('n1')!
    await eventually('both to be of the new group', async () => {
      const { members } = await n1.json<{ members: MemberView[] }>('members', '--group', 'db', '--status', 'alive')
      return members.length === 2
    })
    expect(await n1.ctl('ledger', 'show', 'db')).toMatchObject({ code: 7 })
    // Pass the founder's node ID, because the survivors forgot its name when they restarted.
    const done = await n1.ctl('--timeout', '60s', 'ledger', 'recover', 'db', '--lost', id, '--reason', 'it is gone')
    expect(done.code, done.stderr).toBe(0)
    const started = await n1.ctl(
      ...['--timeout', '60s', 'rollout', 'start', '--group', 'db', '--layer', 'app', '--image', 'shop:v1'],
      ...['--min-healthy', '100ms', '--deadline', '20s'],
    )
    expect(started.code, started.stderr).toBe(0)
  } finally {
    await all.box.close()
  }
})
