import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, FleetError, type LOG_ROUTES, type NodeId, PRE_DEPLOY } from '../../../protocol/index.ts'
import { appState, isOver, type LedgerValue } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { LogHost } from '../../host/logs/index.ts'
import { jobLogsOf } from '../../rollout/jobs/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

/** The time limit for reading the ledger. It is short, because logs must stay available when there is no quorum. */
const LEDGER_TIMEOUT_MS = 1_000

const newestImageOf = (value: LedgerValue | undefined, app: string): Digest | undefined =>
  value && appState(value, app).history.at(-1)?.image

export function logHandlers({
  cluster,
  host,
  rollouts: { groups, plans, appPeers },
}: ServerDeps): Handlers<keyof typeof LOG_ROUTES> {
  const { list, find } = memberFinder(cluster)
  return {
    async 'GET /v1/logs/:group/:app'({ params: { group, app }, query }, update, signal) {
      const only = query.node === undefined ? undefined : find(query.node)
      if (only !== undefined && only.group !== group)
        throw new FleetError('not-found', `${only.name} is in group ${only.group}, not in ${group}`)
      const candidates = (): MemberSnapshot[] =>
        list().filter(
          member => member.group === group && member.status !== 'left' && member.id === (only?.id ?? member.id),
        )
      /**
       * Returns the hosts on which a rollout is installing the app. They are read from the ledger, because a host
       * reports the app only after its update has finished.
       */
      const expected = (): readonly NodeId[] => {
        const value = groups.known(group)
        const state = value && appState(value, app, plans.get)
        if (state?.plan == null || isOver(state.phase)) return []
        return only === undefined
          ? state.permits.flatMap(({ node, kind }) => (kind === 'replace' ? [node] : []))
          : (plans.get(state.plan)?.body.roster ?? [])
      }
      const withApp = (): Set<NodeId> =>
        new Set([
          ...candidates().flatMap(({ id, layers }) => (layers.some(({ layer }) => layer === app) ? [id] : [])),
          ...expected(),
        ])
      const atFirst = withApp()
      const alive = candidates().flatMap(({ id, status }) => (status === 'alive' ? [id] : []))
      const stoppedOn = new Set(
        candidates().some(({ id }) => atFirst.has(id)) ? [] : await host.logs.search(app, alive, signal),
      )
      if (groups.known(group) === undefined && candidates().length > 0)
        await groups.read(group, timeLimit(LEDGER_TIMEOUT_MS, signal)).catch(() => null)
      const image = newestImageOf(groups.known(group), app)
      const manifest =
        image && (await appPeers.manifest(image, timeLimit(LEDGER_TIMEOUT_MS, signal)).catch(() => undefined))
      // The output of a one-shot app is that of its pre-deploy command, which must not be shown twice.
      const isOneShot = query.job === undefined && Boolean(manifest?.release?.run.oneShot)
      const hosts = (): LogHost[] => {
        const value = groups.known(group)
        const jobs = value === undefined ? [] : jobLogsOf(appState(value, app))
        const running = withApp()
        return candidates()
          .sort((a, b) => (a.name < b.name ? -1 : 1))
          .flatMap((member): LogHost[] => {
            const hasApp = running.has(member.id) || stoppedOn.has(member.id)
            const own = jobs.filter(
              ({ node, job }) => node === member.id && !(hasApp && isOneShot && job === PRE_DEPLOY),
            )
            return [...(hasApp ? [member] : []), ...own.map(({ job }) => ({ ...member, job }))]
          })
          .filter(({ job }) => job === (query.job ?? job))
      }
      if (query.job !== undefined && query.follow !== 'true' && hosts().length === 0)
        throw new FleetError(
          'not-found',
          `found no output from a recent run of ${query.job}; see "fleetctl jobs ${app}"`,
        )
      if (query.job === undefined && hosts().length === 0) {
        const subject = only === undefined ? `no host of group ${group} has` : `${only.name} does not have`
        throw new FleetError('not-found', `${subject} app ${app}; see "fleetctl status"`)
      }
      const { since = null, tail = null } = query
      return host.logs.stream({ layer: app, hosts, since, tail, follow: query.follow === 'true' }, update, signal)
    },
  }
}
