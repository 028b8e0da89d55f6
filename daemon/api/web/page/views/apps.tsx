import { describeSnapshots } from '../../../../../protocol/api/snapshot-status.ts'
import type { AppHost, AppView, Placement } from '../../../../../protocol/index.ts'
import { Private } from '../access.tsx'
import { Obstacles } from '../diagnosis.tsx'
import type { Fleet } from '../fleet.ts'
import { ageOf, numberOf, plural, short } from '../format.ts'
import { appHealthOf, HEALTH_STYLES, healthParts } from '../health.ts'
import { useAnswer } from '../live.ts'
import { Answered, Bar, HealthWord, Legend, Phase, Section } from '../parts.tsx'
import { appLink, imageLink, memberLink, rolloutLink } from '../route.ts'
import { Logs } from './logs.tsx'

interface Apps {
  readonly apps: readonly AppView[]
  readonly unknown: readonly string[]
}

const POLL_MS = 2_000
/** The maximum number of hosts shown on an app's card and on its detail page. */
const SHOWN = { card: 5, app: 100 }

/** Lists all apps and their health, like `fleetctl status`. */
export function AppsView({ fleet }: { fleet: Fleet }) {
  const answer = useAnswer<Apps>('v1/apps', POLL_MS)
  return (
    <>
      <h1>Apps</h1>
      <Answered answer={answer}>
        {({ apps, unknown }) => (
          <>
            <UnreadGroups groups={unknown} />
            {apps.length === 0 && unknown.length === 0 && (
              <p class="quiet">
                Nothing is deployed yet. <code>fleetctl deploy</code> deploys an app.
              </p>
            )}
            <ul class="cards">
              {apps.map(app => (
                <AppCard key={`${app.group}/${app.app}`} fleet={fleet} app={app} />
              ))}
            </ul>
          </>
        )}
      </Answered>
    </>
  )
}

function AppCard({ fleet, app }: { fleet: Fleet; app: AppView }) {
  // An app without a placement runs on every host, so list only the hosts that have a problem.
  const listed = worstFirst(fleet, app).filter(({ problem }) => problem !== null || app.placement !== undefined)
  return (
    <li class="card">
      <h2>
        <a href={appLink(app.group, app.app)}>{app.app}</a> <span class="quiet">in {app.group}</span>
      </h2>
      <Summary fleet={fleet} app={app} />
      <Hosts fleet={fleet} app={app} hosts={listed} most={SHOWN.card} />
    </li>
  )
}

/** The detail page of an app in one group, with its hosts and logs. */
export function App({ fleet, group, name }: { fleet: Fleet; group: string; name: string }) {
  const answer = useAnswer<Apps>(`v1/apps?${new URLSearchParams({ group, app: name })}`, POLL_MS)
  return (
    <>
      <h1>
        {name} <span class="quiet">in {group}</span>
      </h1>
      <Answered answer={answer}>
        {({ apps: [app], unknown }) => {
          if (app === undefined && unknown.length === 0)
            return (
              <p>
                This group has no such app. <a href="#/apps">All apps</a>
              </p>
            )
          return (
            <>
              <UnreadGroups groups={unknown} />
              {app !== undefined && <Summary fleet={fleet} app={app} />}
              {app !== undefined && (
                <Section title="Hosts">
                  <Hosts fleet={fleet} app={app} hosts={worstFirst(fleet, app)} most={SHOWN.app} />
                </Section>
              )}
              <Section title="Logs">
                <Private command={`fleetctl logs ${name} --group ${group}`}>
                  <Logs group={group} app={name} hosts={app?.hosts ?? []} />
                </Private>
              </Section>
            </>
          )
        }}
      </Answered>
    </>
  )
}

function UnreadGroups({ groups }: { groups: readonly string[] }) {
  if (groups.length === 0) return null
  return <p class="problem">The apps of {groups.join(', ')} are unknown, because the ledger cannot be read.</p>
}

function Summary({ fleet, app }: { fleet: Fleet; app: AppView }) {
  const { target, rollout, hosts } = app
  const parts = healthParts(hosts.map(host => appHealthOf(fleet, app, host)))
  return (
    <div class="summary">
      {target === null ? (
        <p class="quiet">No rollout has completed yet.</p>
      ) : (
        <p>
          <a href={imageLink(target.digest)}>{target.version ?? short(target.digest)}</a> on {numberOf(app.onTarget)} of{' '}
          {plural(hosts.length, 'host')}
        </p>
      )}
      {app.placement !== undefined && <Placed placement={app.placement} hosts={hosts} />}
      {app.data?.problem !== undefined && <p class="problem payload">{app.data.problem}</p>}
      <Snapshots hosts={hosts} />
      {app.domains?.map(({ url, problem }) => (
        <p key={url} class={problem === null ? 'payload' : 'problem payload'}>
          {problem === null ? url : `${url}: ${problem}`}
        </p>
      ))}
      <Bar label={`${app.app} in ${app.group}`} parts={parts} />
      <Legend parts={parts} />
      {rollout !== null && (
        <p class="payload">
          <Phase phase={rollout.phase} />{' '}
          <a href={rolloutLink(app.group, app.app)}>{rollout.image.version ?? short(rollout.image.digest)}</a>{' '}
          <span class="quiet">{rollout.reason}</span>
        </p>
      )}
      {rollout !== null && <Obstacles rollout={rollout} />}
    </div>
  )
}

function Snapshots({ hosts }: { hosts: readonly AppHost[] }) {
  const all = hosts.flatMap(({ node, name, snapshots }) => (snapshots === undefined ? [] : { node, name, snapshots }))
  const worstFirst = all.sort((a, b) => Number(!a.snapshots.problem) - Number(!b.snapshots.problem))
  return (
    <>
      {worstFirst.slice(0, SHOWN.card).map(({ node, name, snapshots }) => (
        <p key={node} class={snapshots.problem === undefined ? 'quiet payload' : 'problem payload'}>
          {name}: {describeSnapshots(snapshots, Date.now())}
        </p>
      ))}
    </>
  )
}

function Placed({ placement, hosts }: { placement: Placement; hosts: readonly AppHost[] }) {
  const { replicas, tags, failover, exclusive } = placement
  const missing = (replicas ?? 1) - hosts.filter(({ reachable, digest }) => reachable && digest !== null).length
  return (
    <p class="quiet payload">
      {replicas === null ? 'Every host' : plural(replicas, exclusive ? 'exclusive replica' : 'replica')}
      {placement.hosts.length > 0 && ` among ${placement.hosts.join(', ')}`}
      {tags.length > 0 && ` with ${tags.map(pair => pair.join('=')).join(' ')}`}
      {replicas !== null &&
        ` · failover ${failover === null ? 'never' : failover < 1_000 ? 'at once' : `after ${ageOf(failover)}`}`}
      {missing > 0 && (
        <span class="problem"> · {replicas === null ? 'runs nowhere' : `${numberOf(missing)} missing`}</span>
      )}
    </p>
  )
}

function worstFirst(fleet: Fleet, app: AppView): AppHost[] {
  const rank = (host: AppHost): number =>
    HEALTH_STYLES[appHealthOf(fleet, app, host)].kind === 'bad' ? 0 : host.problem === null ? 2 : 1
  return app.hosts.toSorted((a, b) => rank(a) - rank(b))
}

function Hosts({ fleet, app, hosts, most }: { fleet: Fleet; app: AppView; hosts: readonly AppHost[]; most: number }) {
  return (
    <ul class="hosts">
      {hosts.slice(0, most).map(host => (
        <li key={host.node}>
          <a href={memberLink(host.node)}>{host.name}</a>
          <HealthWord health={appHealthOf(fleet, app, host)} />
          <span class="detail">{host.problem ?? <span class="quiet">{host.version}</span>}</span>
        </li>
      ))}
      {hosts.length > most && <li class="quiet">and {numberOf(hosts.length - most)} more</li>}
    </ul>
  )
}
