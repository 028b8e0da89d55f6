import { useState } from 'preact/hooks'
import { isGoingForward } from '../../../../../protocol/api/page-actions.ts'
import type { AppView, RolloutStatusView } from '../../../../../protocol/index.ts'
import { type AppGroup, arrange, stateOf } from '../apps.ts'
import type { Fleet } from '../fleet.ts'
import { plural, releaseOf } from '../format.ts'
import { Mark, Phase, SearchField, Section, Url } from '../parts.tsx'
import { isAbout, type Trouble } from '../problems.ts'
import { appLink, membersLink } from '../route.ts'
import { Troubles, useApps } from './troubles.tsx'

/** With more apps than this, the view has a search field. */
const FEW_APPS = 10

/** What is wrong, and then one row for each app. */
export function Home({ fleet, rollouts }: { fleet: Fleet; rollouts: readonly RolloutStatusView[] }) {
  const { list, problem, troubles } = useApps(fleet, rollouts)
  const [text, setText] = useState('')
  if (list === undefined && problem === undefined) return <p class="quiet">Loading …</p>
  const apps = list?.apps ?? []
  const groups = arrange(apps, text)
  return (
    <>
      <div class="title">
        <div>
          <h1>{headlineOf(troubles) || (problem === undefined ? 'No problems' : 'The apps cannot be listed')}</h1>
          <p class="quiet">
            {list !== undefined && `${plural(apps.length, 'app')}, `}
            <a href="#/fleet">{plural(fleet.members.size, 'member')}</a>
          </p>
        </div>
        {apps.length > FEW_APPS && (
          <div class="filter wide">
            <SearchField placeholder="app, group, release or URL" value={text} onInput={setText} />
          </div>
        )}
      </div>
      {problem !== undefined && <p class="problem payload">{problem}</p>}
      <Troubles troubles={troubles} isLinked />
      {apps.length === 0 && list?.unknown.length === 0 && (
        <p class="why">
          Nothing is deployed yet. <code>fleetctl deploy</code> deploys an app.
        </p>
      )}
      {groups.map(each => (
        <Group key={each.group} fleet={fleet} troubles={troubles} {...each} />
      ))}
      {apps.length > 0 && groups.length === 0 && <p class="quiet">No app matches.</p>}
    </>
  )
}

const headlineOf = (troubles: readonly Trouble[]): string =>
  (['problem', 'warning'] as const)
    .map(wanted => [troubles.filter(({ severity }) => severity === wanted).length, wanted] as const)
    .flatMap(([count, word]) => (count === 0 ? [] : plural(count, word)))
    .join(', ')

function Group({ fleet, troubles, group, stacks }: AppGroup & { fleet: Fleet; troubles: readonly Trouble[] }) {
  const hosts = [...fleet.members.values()].filter(member => member.group === group && member.status !== 'left').length
  return (
    <Section title={`Group ${group}`} aside={<a href={membersLink({ group })}>{plural(hosts, 'host')}</a>}>
      <table class="plain apps">
        <thead>
          <tr>
            {['App', 'State', 'Release', 'URL'].map(name => (
              <th key={name} scope="col">
                {name}
              </th>
            ))}
          </tr>
        </thead>
        {stacks.map(({ stack, apps }) => (
          <tbody key={stack} class={stack === undefined ? undefined : 'stack'}>
            {stack !== undefined && (
              <tr>
                <th scope="rowgroup" colSpan={4}>
                  Stack {stack}
                </th>
              </tr>
            )}
            {apps.map(app => (
              <Row key={app.app} fleet={fleet} app={app} worst={troubles.find(each => isAbout(each, app))} />
            ))}
          </tbody>
        ))}
      </table>
    </Section>
  )
}

function Row({ fleet, app, worst }: { fleet: Fleet; app: AppView; worst: Trouble | undefined }) {
  const { condition, words } = stateOf(fleet, app, worst)
  return (
    <tr>
      <th scope="row">
        <a href={appLink(app.group, app.app)}>{app.app}</a>
      </th>
      <td class={condition === 'failing' ? 'problem' : undefined}>
        <Mark condition={condition} /> {words}
      </td>
      <td>
        <Release app={app} />
      </td>
      <td>
        {app.domains?.map(({ url }) => (
          <div key={url}>
            <Url url={url} />
          </div>
        ))}
      </td>
    </tr>
  )
}

/** The release that an app runs, and what became of a later one. */
export function Release({ app }: { app: AppView }) {
  const { rollout, stopped, target } = app
  const current = stopped ?? target
  const isOther = rollout !== null && rollout.image.digest !== target?.digest
  return (
    <>
      {current !== null && releaseOf(app.app, current)}
      {isOther && (
        <span class="quiet">{` ${isGoingForward(app) ? '→' : '·'} ${releaseOf(app.app, rollout.image)}`}</span>
      )}{' '}
      {rollout !== null && <Phase phase={rollout.phase} />}
    </>
  )
}
