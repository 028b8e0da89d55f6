import { randomUUID } from 'node:crypto'
import {
  type AppHost,
  type AppView,
  assertMaySignRun,
  cosign,
  describeResult,
  FleetError,
  type Manifest,
  type Millis,
  membersCalled,
  RUN_ORDER,
  type RunOrder,
  runApprovalsMissing,
  type Statement,
  sign,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { readStatement, saveStatement } from '../../trust/statement-file.ts'
import { manifestOf } from '../deploy/release.ts'
import { requireApp } from '../group.ts'
import { printableJson } from '../status/logs.ts'
import { runSession } from './session.ts'

const VALID_MS = { atOnce: 10 * 60_000, forApproval: 24 * 60 * 60_000 }

interface Options {
  readonly group?: string
  readonly node?: string
  readonly tty: boolean
  readonly sign?: string
  readonly approve?: string
  readonly dryRun?: true
}

/** Runs a one-off command on one of the app's hosts, and returns the command's exit code. */
export async function runCommand(
  context: Context,
  app: string | undefined,
  command: string[],
  options: Options,
): Promise<number> {
  const { approve, sign: saveAs } = options
  if (approve === undefined ? app === undefined || command.length === 0 : app !== undefined || saveAs !== undefined)
    throw new FleetError('bad-input', 'expected "fleetctl run APP -- COMMAND...", or "fleetctl run --approve FILE"')
  const signer = await signerOf(context)
  const { policy, fleet } = signer.authority
  const order =
    approve === undefined
      ? await newOrder(context, signer, await requireApp(context, app!, options.group), command, options)
      : cosign(RUN_ORDER, await readStatement(approve, RUN_ORDER, { fleet, what: 'command' }), signer.key)
  const manifest = await releaseOf(context, order.body)
  assertMaySignRun(policy, signer.key.publicKey, order.body, manifest)
  const summary = await describe(context, order.body, manifest)
  if (options.dryRun === true) return context.show(order.body, () => summary) ?? 0
  if (approve !== undefined) context.terminal.stderr.write(`${summary}\n`)
  const missing = runApprovalsMissing(policy, order, manifest)
  const file = saveAs ?? (missing > 0 ? approve : undefined)
  if (file !== undefined) {
    await saveStatement(file, order, { fresh: saveAs !== undefined })
    const count = { signed: policy.threshold - missing, needed: policy.threshold }
    const next = `next: fleetctl run --approve ${file}`
    return (
      context.show({ file, ...count }, () => `${file} has ${count.signed} of ${count.needed} signatures; ${next}`) ?? 0
    )
  }
  const result = await runSession(context, signer.key, order, options.tty)
  if (result.outcome !== 'exited')
    context.terminal.stderr.write(`fleetctl: run: the command ${describeResult(result)}\n`)
  return result.outcome === 'exited' ? result.code! : result.code || 1
}

async function newOrder(
  context: Context,
  { authority, key }: Signer,
  app: AppView,
  command: string[],
  options: Options,
): Promise<Statement<RunOrder>> {
  const { node, digest } = await chooseHost(context, app, options.node)
  const now = Date.now() as Millis
  const notAfter = (now + VALID_MS[options.sign === undefined ? 'atOnce' : 'forApproval']) as Millis
  const body = { group: app.group, app: app.app, node, image: digest!, command, nonce: randomUUID(), notAfter }
  return sign(RUN_ORDER, authority.fleet, now, body, [key])
}

/** Picks the host for the command: `named` if given, or else preferably a healthy host on the target release. */
async function chooseHost(context: Context, app: AppView, named: string | undefined): Promise<AppHost> {
  const running = app.hosts.filter(({ digest }) => digest !== null)
  const names = running.map(({ name }) => name).join(', ') || 'no host'
  if (named !== undefined) {
    const { members } = await context.client.call('GET /v1/members')
    const called = membersCalled(members, named).map(({ id }) => id)
    const found = running.filter(({ node }) => called.includes(node))
    if (found.length === 1) return found[0]!
    const problem = found.length === 0 ? `does not run ${app.app}` : 'matches several hosts'
    throw new FleetError('not-found', `${JSON.stringify(named)} ${problem}; ${app.app} runs on ${names}`)
  }
  const rank = ({ digest, health }: AppHost): number =>
    Number(digest !== app.target?.digest) * 2 + Number(health !== 'passing')
  const [best] = running.filter(({ reachable }) => reachable).sort((a, b) => rank(a) - rank(b))
  if (best !== undefined) return best
  throw new FleetError('unavailable', `no reachable host runs ${app.app}; see "fleetctl status ${app.app}"`)
}

async function releaseOf(context: Context, { app, image }: RunOrder): Promise<Manifest> {
  const manifest = await manifestOf(context, image)
  if (manifest?.release !== undefined) return manifest
  throw manifest === undefined
    ? new FleetError('not-found', `no reachable member has release ${image.slice(0, 12)} of ${app}`)
    : new FleetError(
        'refused',
        `cannot run commands in layer ${app}, because its image was not deployed with "fleetctl deploy"`,
      )
}

async function describe(context: Context, order: RunOrder, { name, version }: Manifest): Promise<string> {
  const { members } = await context.client.call('GET /v1/members')
  const host = members.find(({ id }) => id === order.node)?.name ?? order.node
  return `${plain(`run in ${name}:${version} on ${host} of group ${order.group}`)}: ${printableJson(order.command)}`
}
