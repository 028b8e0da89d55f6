// Adds to an alert what only the app's host knows: why it is unhealthy, and the last lines that it wrote. That host
// redacts the text, since a reporter in another group lacks the secrets.
import type { AlertChange, NodeId } from '../../protocol/index.ts'
import type { Announcement } from '../../rollout/index.ts'
import { timeLimit, unlessAborted } from '../base/time-limit.ts'
import type { MemberLookup } from '../cluster/members/directory.ts'
import type { Logs } from '../host/logs/index.ts'
import type { Secrets } from '../host/secrets/index.ts'
import { type AppPeers, canBeAsked } from '../rollout/apps/index.ts'

const TIMEOUT_MS = 2_000
/** How many alerts of one announcement get evidence. */
const MAX_ASKED = 8
const OUTPUT_LINES = 5

export interface EvidenceSources {
  readonly peers: Pick<AppPeers, 'report' | 'manifest'>
  readonly logs: Pick<Logs, 'stream'>
  readonly secrets: Pick<Secrets, 'redact'>
}

type Found = { readonly cause?: string; readonly output?: string | undefined }

/** Never rejects. An alert whose host does not answer in time goes out as it is. */
export function withEvidence(
  due: readonly Announcement[],
  sources: EvidenceSources,
  members: Pick<MemberLookup, 'find'>,
  outer: AbortSignal,
): Promise<AlertChange[]> {
  const { peers, logs, secrets } = sources
  const signal = timeLimit(TIMEOUT_MS, outer)
  const orNothing = <T>(work: Promise<T>): Promise<T | undefined> => unlessAborted(work, signal).catch(() => undefined)

  async function lastLines(layer: string, node: NodeId, run?: { job: string; since: number }): Promise<string> {
    const lines: string[] = []
    const hosts = () => [{ ...members.find(node)!, job: run?.job }]
    // The ledger's time comes from a voter, whose clock may be a little ahead of the host's.
    const query = {
      layer,
      hosts,
      since: run === undefined ? null : run.since - 2_000,
      tail: OUTPUT_LINES,
      follow: false,
    }
    await logs.stream(
      query,
      async update => void (update.type === 'lines' && lines.push(...update.lines.map(({ text }) => text))),
      signal,
    )
    return lines.join('\n')
  }

  async function ask(
    { app = '', hosts, cause }: AlertChange,
    evidence: NonNullable<Announcement['evidence']>,
  ): Promise<Found> {
    const { node } = evidence
    if (evidence.type === 'job') return { output: await orNothing(lastLines(app, node, evidence)) }
    const asked = orNothing(peers.report(node, app, signal))
    if (evidence.type === 'update') return { output: (await asked)?.progress.failure?.output }
    if (evidence.type === 'snapshot') return { cause: [cause, ...((await asked)?.warnings ?? [])].join(' ') }
    const [report, output] = await Promise.all([asked, orNothing(lastLines(app, node))])
    const reason = report?.status?.health === 'passing' ? report.failingService : report?.reason
    const where = `${hosts.length > 1 ? `${cause} ` : ''}On ${members.find(node)?.name}`
    return { ...(reason && { cause: `${where}: ${reason}` }), output }
  }

  const isAskable = ({ evidence }: Announcement): boolean => {
    const member = evidence && members.find(evidence.node)
    return member !== undefined && canBeAsked(member)
  }
  const asked = new Set(due.filter(isAskable).slice(0, MAX_ASKED))
  return Promise.all(
    due.map(async each => {
      const { change, evidence } = each
      const found: Found = asked.has(each) ? await ask(change, evidence!) : {}
      const { cause = change.cause, output = '' } = found
      const last = secrets.redact(output).trimEnd().split('\n').slice(-OUTPUT_LINES).join('\n')
      return { ...change, cause: secrets.redact(cause), ...(last !== '' && { output: last }) }
    }),
  )
}
