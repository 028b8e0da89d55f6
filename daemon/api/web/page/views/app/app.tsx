import { useContext } from 'preact/hooks'
import type { AppView, RolloutStatusView, UsageView } from '../../../../../../protocol/index.ts'
import { Access, Private } from '../../access.tsx'
import { isRollingOut, stateOf } from '../../apps.ts'
import type { Fleet } from '../../fleet.ts'
import { useAnswer, valueIn } from '../../live.ts'
import { Mark, Section, Url } from '../../parts.tsx'
import { isAbout, type Trouble } from '../../problems.ts'
import { Release } from '../home.tsx'
import { RolloutLine } from '../rollouts.tsx'
import { Troubles, useApps } from '../troubles.tsx'
import { Actions, useControls } from './actions.tsx'
import { Instances } from './instances.tsx'
import { Jobs } from './jobs.tsx'
import { Logs } from './logs.tsx'
import { Releases } from './releases.tsx'
import { Snapshots } from './snapshots.tsx'
import { Usage } from './usage.tsx'

/** Each poll asks the app's hosts, whose history grows by one point a minute. */
const USAGE_POLL_MS = 15_000

interface Props {
  readonly fleet: Fleet
  readonly rollouts: readonly RolloutStatusView[]
  readonly group: string
  readonly name: string
}

/** Everything about an app in one group. */
export function App({ fleet, rollouts, group, name }: Props) {
  const ref = { group, app: name }
  const own = rollouts.filter(status => status.group === group && (status.app ?? name) === name)
  const actions = useControls(ref)
  const { list, problem, troubles, isOutdated } = useApps(
    fleet,
    own,
    ref,
    actions.isBusy ? undefined : actions.shown?.id,
  )
  // An action on the app as it was before the last one would be refused.
  const controls = { ...actions, isBusy: actions.isBusy || isOutdated }
  const app = list?.apps[0]
  const shown = troubles.filter(each => isAbout(each, ref) || (each.kind === 'quorum-lost' && each.group === group))
  const status = own.find(({ generation }) => generation === app?.rollout?.generation)
  return (
    <>
      <div class="title">
        <div>
          <h1>
            {name} <span class="quiet">in {group}</span>
          </h1>
          {app !== undefined && <Facts fleet={fleet} app={app} worst={shown[0]} />}
        </div>
        <Actions app={app} status={status} controls={controls} />
      </div>
      {problem !== undefined && <p class="problem payload">{problem}</p>}
      {problem === undefined && list === undefined && <p class="quiet">Loading …</p>}
      <Troubles troubles={shown} />
      {app === undefined && list?.unknown.length === 0 && (
        <p>
          This group has no such app. <a href="#/">All apps</a>
        </p>
      )}
      {app !== undefined && status !== undefined && isRollingOut(app) && (
        <ul class="cards">
          <RolloutLine fleet={fleet} status={status} />
        </ul>
      )}
      {app !== undefined && (
        <>
          <Running fleet={fleet} app={app} />
          <Releases app={app} controls={controls} />
          <Jobs {...ref} />
          <Snapshots app={app} />
          <Section title="Logs">
            <Private command={`fleetctl logs ${name} --group ${group}`}>
              <Logs {...ref} hosts={app.hosts} />
            </Private>
          </Section>
          <ReadOnlyNote refusal={controls.rights?.refusal} />
        </>
      )}
    </>
  )
}

function Facts({ fleet, app, worst }: { fleet: Fleet; app: AppView; worst: Trouble | undefined }) {
  const { condition, words } = stateOf(fleet, app, worst)
  return (
    <ul class="facts">
      <li>
        <Mark condition={condition} /> {words}
      </li>
      <li>
        <Release app={app} />
      </li>
      {app.stack !== undefined && <li class="quiet">stack {app.stack.name}</li>}
      {app.domains?.map(({ url, state }) => (
        <li key={url}>
          <Url url={url} /> {state === 'pending' && <span class="quiet">awaits its certificate</span>}
        </li>
      ))}
    </ul>
  )
}

function Running({ fleet, app }: { fleet: Fleet; app: AppView }) {
  const query = new URLSearchParams({ group: app.group, app: app.app, history: 'true' })
  const usage = useAnswer<UsageView>(`v1/usage?${query}`, USAGE_POLL_MS)
  return (
    <>
      <Instances fleet={fleet} app={app} usage={valueIn(usage)} />
      <Usage answer={usage} />
    </>
  )
}

function ReadOnlyNote({ refusal }: { refusal: string | null | undefined }) {
  if (useContext(Access).hasActions) return refusal ? <p class="quiet note payload">No buttons: {refusal}.</p> : null
  return (
    <p class="quiet note">
      This page is read-only. To restart, roll back or scale from it, run <code>fleetctl ui</code> where your key is.
    </p>
  )
}
