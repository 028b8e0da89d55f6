import type { ApiHandlers } from '../../../../daemon/api/http/index.ts'
import { pause } from '../../../../daemon/base/time-limit.ts'
import type { AppHost, AppView, LogUpdate, MemberView, Millis, RolloutHost } from '../../../../protocol/index.ts'
import type { Fake } from '../http/fake/index.ts'

/** A log line with HTML, ANSI colour codes and a right-to-left override. The page must render it as plain text. */
export const HOSTILE_LINE = '\u001b[31m<img src=x onerror="console.log(1)">\u001b[0m \u202egnp.exe'
export const HOSTILE_LINE_SHOWN = '<img src=x onerror="console.log(1)"> \\u202egnp.exe'

const problemOf = ({ status, health, reason }: MemberView): string | null =>
  status === 'failed' ? 'the host is down' : health === 'failing' ? reason : null

function appOf(group: string, members: readonly MemberView[]): AppView {
  const running = members.filter(member => member.group === group && member.status !== 'left')
  const { digest, version } = running.flatMap(({ layers }) => layers).at(-1)!
  const hosts = running.flatMap((member): AppHost[] =>
    member.layers.map(layer => ({
      node: member.id,
      name: member.name,
      digest: layer.digest,
      version: layer.version,
      health: member.health,
      reachable: member.status === 'alive',
      problem: problemOf(member) ?? (layer.digest === digest ? null : `it runs ${layer.version}: ${layer.state}`),
    })),
  )
  const onTarget = hosts.filter(host => host.digest === digest)
  const healthy = onTarget.filter(({ problem }) => problem === null).length
  return {
    app: 'app',
    group,
    target: { digest: digest!, version },
    rollout: null,
    earlier: [],
    pace: null,
    onTarget: onTarget.length,
    healthy,
    hosts,
  }
}

/** Builds a member's entry in the fake rollout's host list. The first `status.failed` members are shown as failed. */
function rolloutHostOf({ status }: Fake, { id, name, layers }: MemberView, at: number): RolloutHost {
  const host = { node: id, name, steps: [], problem: null, failure: null }
  if (at < status.failed)
    return {
      ...host,
      outcome: 'failed',
      failure: { reason: 'check http: 500 from /healthz', output: `connecting to db\n${HOSTILE_LINE}` },
    }
  if (layers[0]?.digest === status.image?.digest) return { ...host, outcome: 'ok' }
  const stage = status.permits.some(({ node }) => node === id) ? 'checking' : 'waiting'
  return { ...host, outcome: 'pending', steps: [{ seq: 1, stage, reason: '', at: (Date.now() - 9_000) as Millis }] }
}

const LINES = ['listening on :8080', 'GET /orders 200 4 ms', HOSTILE_LINE]

/** Creates API handlers for the app views, with responses derived from the fake daemon's members and rollout. */
export function simulatedAppHandlers(fake: Fake): Partial<ApiHandlers> {
  const inGroup = (group: string): MemberView[] => fake.members.filter(member => member.group === group)
  return {
    'GET /v1/apps': ({ query }) => ({
      apps: [...new Set(fake.members.map(({ group }) => group))]
        .filter(group => group === (query.group ?? group) && (query.app ?? 'app') === 'app')
        .map(group => appOf(group, fake.members)),
      unknown: [],
    }),
    'GET /v1/rollouts/:group/hosts': ({ params }) => ({
      generation: fake.status.generation,
      hosts: inGroup(params.group).map((member, at) => rolloutHostOf(fake, member, at)),
    }),
    async 'GET /v1/logs/:group/:app'({ params, query }, update, signal) {
      const hosts = inGroup(params.group).filter(({ id }) => id === (query.node ?? id))
      const updates = hosts.slice(0, 3).map(
        ({ id, name }): LogUpdate => ({
          type: 'lines',
          lines: LINES.map(text => ({ node: id, name, at: Date.now() as Millis, text })),
        }),
      )
      for (const each of updates) await update(each)
      await update({ type: 'notice', node: null, message: 'web-21 did not answer' })
      await pause(3_600_000, signal)
      return { hosts: hosts.length, answered: updates.length }
    },
  }
}
