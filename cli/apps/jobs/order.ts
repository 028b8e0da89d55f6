// Signs the orders of `run`, `exec` and `jobs run`, and passes them between operators until they have enough signatures.
import { randomUUID } from 'node:crypto'
import {
  type AppHost,
  type AppView,
  assertMaySignRun,
  type Capability,
  type CommandOrder,
  cosign,
  describeResult,
  FleetError,
  isKnownToLack,
  type KeyPair,
  type Manifest,
  type MemberView,
  type Millis,
  membersCalled,
  type RunResult,
  runApprovalsMissing,
  type Statement,
  type StatementKind,
  sign,
  stoppedIn,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { signerOf } from '../../trust/signer.ts'
import { readStatement, saveStatement } from '../../trust/statement-file.ts'
import { manifestOf } from '../deploy/release.ts'
import { requireApp } from '../group.ts'

const VALID_MS = { atOnce: 10 * 60_000, forApproval: 24 * 60 * 60_000 }

export interface OrderOptions {
  readonly group?: string
  readonly node?: string
  readonly sign?: string
  readonly approve?: string
  readonly dryRun?: true
}

/** What sets one of the three commands apart. */
export interface Verb<Order extends CommandOrder> {
  /** The command as it is typed, such as `jobs run`. */
  readonly name: string
  readonly kind: StatementKind<Order>
  readonly needs: Capability
  readonly worksWhileStopped: boolean
  /** Says what the order runs in `release`, on `host`. Throws if the release cannot run it. */
  describe(order: Order, release: Manifest, host: string): string
  send(key: KeyPair, order: Statement<Order>): Promise<RunResult>
}

/** A new order, or the file of one that others have signed. */
type Source<Order> = { readonly app: string; readonly complete: (order: CommandOrder) => Order } | string

/** Signs an order, and has it carried out if that signature is the last. Returns the exit code. */
export async function signAndSend<Order extends CommandOrder>(
  context: Context,
  verb: Verb<Order>,
  source: Source<Order>,
  options: OrderOptions,
): Promise<number> {
  const { approve, sign: saveAs } = options
  const { authority, key } = await signerOf(context)
  const { policy, fleet } = authority
  const { members } = await context.client.call('GET /v1/members')
  let order: Statement<Order>
  if (typeof source === 'string')
    order = cosign(verb.kind, await readStatement(source, verb.kind, { fleet, what: `"${verb.name}" command` }), key)
  else {
    const app = await requireApp(context, source.app, options.group)
    const { node, digest } = chooseHost(app, members, verb.needs, options.node)
    const now = Date.now() as Millis
    const notAfter = (now + VALID_MS[saveAs === undefined ? 'atOnce' : 'forApproval']) as Millis
    const body = { group: app.group, app: app.app, node, image: digest!, nonce: randomUUID(), notAfter }
    order = sign(verb.kind, fleet, now, source.complete(body), [key])
  }
  const host = members.find(({ id }) => id === order.body.node)
  if (isKnownToLack(host, verb.needs))
    throw new FleetError(
      'refused',
      plain(`fleetd ${host!.version} on ${host!.name} is too old for this command; upgrade it`),
    )
  const manifest = await releaseOf(context, order.body)
  assertMaySignRun(policy, key.publicKey, order.body, manifest)
  if (!verb.worksWhileStopped && stoppedIn(manifest) !== undefined)
    throw new FleetError('conflict', `${order.body.app} is stopped; start it with "fleetctl start ${order.body.app}"`)
  const summary = verb.describe(
    order.body,
    manifest,
    plain(`${host?.name ?? order.body.node} of group ${order.body.group}`),
  )
  if (options.dryRun === true) return context.show(order.body, () => summary) ?? 0
  if (approve !== undefined) context.terminal.stderr.write(`${summary}\n`)
  const missing = runApprovalsMissing(policy, order, manifest)
  const file = saveAs ?? (missing > 0 ? approve : undefined)
  if (file !== undefined) {
    await saveStatement(file, order, { fresh: saveAs !== undefined })
    const count = { signed: policy.threshold - missing, needed: policy.threshold }
    const next = `next: fleetctl ${verb.name} --approve ${file}`
    return (
      context.show({ file, ...count }, () => `${file} has ${count.signed} of ${count.needed} signatures; ${next}`) ?? 0
    )
  }
  const result = await verb.send(key, order)
  if (result.outcome !== 'exited')
    context.terminal.stderr.write(`fleetctl: ${verb.name}: the command ${describeResult(result)}\n`)
  return result.outcome === 'exited' ? result.code! : result.code || 1
}

/** Picks the host for the command: `named` if given, or else preferably a healthy host on the target release. */
function chooseHost(app: AppView, members: readonly MemberView[], needs: Capability, named?: string): AppHost {
  const running = app.hosts.filter(({ digest }) => digest !== null)
  const names = running.map(({ name }) => name).join(', ') || 'no host'
  if (named !== undefined) {
    const called = membersCalled(members, named).map(({ id }) => id)
    const found = running.filter(({ node }) => called.includes(node))
    if (found.length === 1) return found[0]!
    const problem = found.length === 0 ? `does not run ${app.app}` : 'matches several hosts'
    throw new FleetError('not-found', `${JSON.stringify(named)} ${problem}; ${app.app} runs on ${names}`)
  }
  const byId = new Map(members.map(member => [member.id, member]))
  const rank = ({ node, digest, health }: AppHost): number =>
    Number(isKnownToLack(byId.get(node), needs)) * 8 +
    Number(digest !== app.target?.digest) * 4 +
    Number(byId.get(node)?.drained != null) * 2 +
    Number(health !== 'passing')
  const [best] = running.filter(({ reachable }) => reachable).sort((a, b) => rank(a) - rank(b))
  if (best !== undefined) return best
  throw new FleetError('unavailable', `no reachable host runs ${app.app}; see "fleetctl status ${app.app}"`)
}

async function releaseOf(context: Context, { app, image }: CommandOrder): Promise<Manifest> {
  const manifest = await manifestOf(context, image)
  if (manifest?.release !== undefined) return manifest
  throw manifest === undefined
    ? new FleetError('not-found', `no reachable member has release ${image.slice(0, 12)} of ${app}`)
    : new FleetError(
        'refused',
        `cannot run commands in layer ${app}, because its image was not deployed with "fleetctl deploy"`,
      )
}
