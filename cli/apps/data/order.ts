// Signs an order about an app's data, and has its host carry it out.
import { randomUUID } from 'node:crypto'
import type { Readable } from 'node:stream'
import {
  type AppView,
  capabilitiesOf,
  DATA_ORDER,
  type DataAction,
  type DataOrder,
  type DataProgress,
  type DataResult,
  FleetError,
  type Millis,
  membersCalled,
  type NodeId,
  type Statement,
  sign,
} from '../../../protocol/index.ts'
import { runData } from '../../../protocol/rollouts/run-session.ts'
import type { Context } from '../../context.ts'
import { bar, progressLine } from '../../output/progress.ts'
import { plain, size } from '../../output/text.ts'
import type { Signer } from '../../trust/signer.ts'
import { withSession } from '../jobs/session.ts'

const VALID_MS = { atOnce: 60 * 60_000, forApproval: 24 * 60 * 60_000 }

/** An app on one host. */
export interface Place {
  readonly group: string
  readonly app: string
  readonly node: NodeId
  readonly name: string
  /** The other hosts that run the app. */
  readonly replicas?: readonly { readonly node: NodeId; readonly name: string }[]
  /** Whether the app came to this host with its data. */
  readonly hasArrived?: boolean
}

/** Lists the hosts that run an app, or the one of them that is `named`. */
export async function placesOf(
  context: Context,
  { app, group, hosts, data }: AppView,
  named: string | undefined,
): Promise<Place[]> {
  const { members } = await context.client.call('GET /v1/members')
  const running = hosts.filter(({ digest }) => digest !== null)
  const called = named === undefined ? undefined : membersCalled(members, named).map(({ id }) => id)
  const found = running.filter(({ node }) => called?.includes(node) ?? true)
  const names = running.map(({ name }) => name).join(', ') || 'no host'
  if (found.length === 0)
    throw new FleetError(
      'not-found',
      named === undefined
        ? `no host runs ${app}; see "fleetctl status ${app}"`
        : `${JSON.stringify(named)} does not run ${app}, which runs on ${names}`,
    )
  const up = found.filter(({ reachable }) => reachable)
  if (up.length === 0)
    throw new FleetError(
      'unavailable',
      `${found.map(({ name }) => name).join(', ')} cannot be reached; see "fleetctl status ${app}"`,
    )
  const old = members.find(
    member => up.some(({ node }) => node === member.id) && !capabilitiesOf(member).holdsSnapshots,
  )
  if (old !== undefined)
    throw new FleetError('refused', `fleetd ${old.version} on ${old.name} is too old for this command; upgrade it`)
  return up.map(({ node, name }) => ({
    group,
    app,
    node,
    name,
    replicas: running.filter(each => each.node !== node),
    hasArrived: data?.arrivedOn?.includes(node) === true,
  }))
}

export async function placeOf(context: Context, app: AppView, named: string | undefined): Promise<Place> {
  const places = await placesOf(context, app, named)
  const running = app.hosts.filter(({ digest }) => digest !== null)
  if (places.length === 1 && (named !== undefined || running.length === 1)) return places[0]!
  const names = running.map(({ name }) => name).join(', ')
  throw new FleetError('bad-input', `${app.app} runs on ${names}, and each has its own data; choose one with --node`)
}

export function signOrder(
  { authority, key }: Signer,
  { group, app, node }: Place,
  action: DataAction,
  waitsForApproval = false,
): Statement<DataOrder> {
  const now = Date.now() as Millis
  const notAfter = (now + VALID_MS[waitsForApproval ? 'forApproval' : 'atOnce']) as Millis
  return sign(DATA_ORDER, authority.fleet, now, { group, app, node, action, nonce: randomUUID(), notAfter }, [key])
}

export interface Attachments {
  /** The key of the order's repository. */
  readonly key?: Uint8Array | undefined
  readonly input?: Readable
  output?(bytes: Uint8Array): Promise<void>
}

const progressText = ({ step, bytes, totalBytes }: DataProgress): string =>
  bytes === undefined
    ? step
    : totalBytes === undefined
      ? `${step}: ${size(bytes)}`
      : `${step} ${bar(bytes / Math.max(1, totalBytes))} ${size(bytes)} of ${size(totalBytes)}`

export const describeProgress = (progress: DataProgress): string => plain(progressText(progress))

export async function carryOut(
  context: Context,
  signer: Signer,
  order: Statement<DataOrder>,
  { key, input, output }: Attachments = {},
): Promise<DataResult> {
  const { app, node, action } = order.body
  const line = progressLine(context)
  const start = (proof: string) => ({ type: 'start-data', order: order.bytes, proof, key: key ?? null }) as const
  let isSent = input === undefined
  const result = await withSession(context, { node, key: signer.key, start }, async (reply, session) => {
    if (reply.type === 'progress') line.draw(`${app}: ${describeProgress(reply.progress)}`)
    else if (reply.type === 'stdout') await output?.(reply.data)
    else if (reply.type === 'started' && input !== undefined)
      session.alongside(async () => {
        for await (const piece of input)
          for (const data of runData(piece)) await session.sendAndWait({ type: 'stdin', data })
        await session.sendAndWait({ type: 'end-of-input' })
        isSent = true
      })
    return reply.type === 'done' ? reply.result : undefined
  }).finally(() => {
    line.clear()
    input?.destroy()
  })
  if (result !== undefined) return result
  const outcome =
    action.type === 'export' || !isSent
      ? 'nothing was changed'
      : `if its daemon is up, the work goes on; see "fleetctl data list ${app}" and "fleetctl audit"`
  throw new FleetError('unavailable', `the connection to the host was lost; ${outcome}`)
}
