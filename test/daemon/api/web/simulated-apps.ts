import type { ApiHandlers } from '../../../../daemon/api/http/index.ts'
import { pause } from '../../../../daemon/base/time-limit.ts'
import type {
  AppHost,
  AppView,
  Digest,
  HostUsage,
  LogUpdate,
  Manifest,
  MemberView,
  Millis,
  RolloutHost,
} from '../../../../protocol/index.ts'
import type { Fake } from '../http/fake/index.ts'

/** A log line with HTML, ANSI colour codes and a right-to-left override. The page must render it as plain text. */
export const HOSTILE_LINE = '\u001b[31m<img src=x onerror="console.log(1)">\u001b[0m \u202egnp.exe'
export const HOSTILE_LINE_SHOWN = '<img src=x onerror="console.log(1)"> \\u202egnp.exe'

const problemOf = ({ status, health, reason }: MemberView): string | null =>
  status === 'failed' ? 'the host is down' : health === 'failing' ? reason : null

function appOf(group: string, app: string, members: readonly MemberView[]): AppView {
  const running = members.filter(member => member.group === group && member.status !== 'left')
  const layersOf = ({ layers }: MemberView) => layers.filter(({ layer }) => layer === app)
  const { digest, version } = running.flatMap(layersOf).at(-1)!
  const hosts = running.flatMap((member): AppHost[] =>
    layersOf(member).map(layer => {
      const health = layer.health ?? member.health
      const behind = layer.digest === digest ? null : `it runs ${layer.version}: ${layer.state}`
      return {
        node: member.id,
        name: member.name,
        digest: layer.digest,
        version: layer.version,
        health,
        reachable: member.status === 'alive',
        problem: problemOf({ ...member, health }) ?? behind,
      }
    }),
  )
  const onTarget = hosts.filter(host => host.digest === digest)
  const healthy = onTarget.filter(({ problem }) => problem === null).length
  return {
    app,
    group,
    target: { digest: digest!, version },
    rollout: null,
    earlier: [],
    pace: null,
    onTarget: onTarget.length,
    healthy,
    hosts,
    ...DETAILS[app],
  }
}

const urls = (...all: string[]) => ({ domains: all.map(url => ({ url, state: 'ready' as const, problem: null })) })
const [V1, V2] = ['1', '2'].map(digit => digit.repeat(64)) as [Digest, Digest]

/** What some of the simulated apps have besides hosts. */
const DETAILS: Readonly<Record<string, Partial<AppView>>> = {
  app: urls('https://app.example.com', 'javascript:alert(1)'),
  docs: urls('https://docs.example.com'),
  'shop-db': { stack: { name: 'shop' } },
  'shop-worker': { stack: { name: 'shop' } },
  'shop-web': {
    ...urls('https://shop.example.com'),
    stack: { name: 'shop' },
    placement: { replicas: 3, tags: [], hosts: [], failover: 60_000 },
    earlier: [
      { digest: V2, version: 'shop-web:v40' },
      { digest: V1, version: 'shop-web:v39' },
    ],
  },
}

function manifestOf(digest: Digest): Manifest {
  const age = [V2, V1].indexOf(digest) + 1
  const run = { env: { POOL_SIZE: age === 0 ? '40' : '10' }, memory: age < 2 ? '512M' : '256M' }
  const content = { kind: 'tree', size: 9e6, chunks: 1, index: age === 0 ? V2 : V1 } as const
  const rest = { labels: {}, provenance: {}, requires: {}, barrier: false, reversible: true }
  const release = { layer: 'shop-web', run, secrets: {}, select: {} }
  return { format: 2, name: 'shop-web', version: `v${41 - age}`, ...content, ...rest, release }
}

const MINUTE = 60_000
const MIB = 1024 * 1024

/** An hour of use, in which a failing host's memory grows until its program is restarted. */
function usageOf({ id, name, group, health }: MemberView, app: string, index: number): HostUsage {
  const start = (Math.floor(Date.now() / MINUTE) - 59) * MINUTE
  const history = Array.from({ length: 60 }, (_, at) => {
    const leak = health === 'failing' && at > 30 ? (at - 30) % 12 : undefined
    return {
      at: (start + at * MINUTE) as Millis,
      cpuCores: 0.2 + 0.05 * index + 0.06 * Math.sin(at / 6 + index) + 0.02 * Math.sin(at * 1.7),
      memoryBytes: (140 + 15 * index + 28 * (leak ?? 0)) * MIB,
      dataBytes: (30 + 6 * index + Math.floor(at / 5)) * MIB,
      restarts: leak === 0 ? 1 : 0,
    }
  })
  const { cpuCores, memoryBytes, dataBytes: bytes, at: measuredAt } = history.at(-1)!
  const limits = { cpuLimitCores: null, memoryLimitBytes: 512 * MIB }
  const restarts = history.filter(point => point.restarts > 0).length
  const used = { app, stack: null, instances: 1, cpuCores, cpuSeconds: 1, memoryBytes, restarts, history, ...limits }
  const apps = [{ ...used, data: { bytes, measuredAt } }]
  return { node: id, name, group, cores: 2, memoryBytes: 4096 * MIB, disks: [], apps }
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
      apps: [...new Set(fake.members.flatMap(({ group, layers }) => layers.map(({ layer }) => `${group} ${layer}`)))]
        .map(pair => pair.split(' ') as [string, string])
        .filter(([group, app]) => group === (query.group ?? group) && app === (query.app ?? app))
        .map(([group, app]) => appOf(group, app, fake.members)),
      unknown: [],
    }),
    'GET /v1/alerts': () => ({ alerts: [] }),
    'GET /v1/manifests/:digest': ({ params }) => manifestOf(params.digest),
    'GET /v1/jobs/:group/:app': ({ params }) => ({ ...params, jobs: [] }),
    'GET /v1/usage': ({ query: { group, app } }) => {
      const hosts = inGroup(group!).filter(({ layers }) => layers.some(({ layer }) => layer === app))
      const asked = hosts.slice(0, 32).map((member, at) => usageOf(member, app!, at))
      return { hosts: asked, missing: [], omitted: hosts.length - asked.length }
    },
    'GET /v1/rollouts/:group/hosts': ({ params }) => ({
      generation: fake.status.generation,
      hosts: inGroup(params.group).map((member, at) => rolloutHostOf(fake, member, at)),
    }),
    async 'GET /v1/logs/:group/:app'({ params, query }, update, signal) {
      const hosts = inGroup(params.group).filter(({ id }) => id === (query.node ?? id))
      const updates = hosts.slice(0, 3).map(
        ({ id, name }): LogUpdate => ({
          type: 'lines',
          lines: LINES.slice(0, params.app === 'app' ? undefined : -1).map(text => ({
            node: id,
            name,
            at: Date.now() as Millis,
            text,
          })),
        }),
      )
      for (const each of updates) await update(each)
      if (params.app === 'app') await update({ type: 'notice', node: null, message: 'web-21 did not answer' })
      await pause(3_600_000, signal)
      return { hosts: hosts.length, answered: updates.length }
    },
  }
}
