import { render } from 'preact'
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Info, RolloutList } from '../../../../protocol/index.ts'
import { Access, AccessNotice, Private, useAccess } from './access.tsx'
import { LostQuorums } from './diagnosis.tsx'
import { type Fleet, replacingIn, withReplacing } from './fleet.ts'
import { short } from './format.ts'
import { type Connection, useAnswer, useFleet, valueIn } from './live.ts'
import { type PageRoute, parseRoute } from './route.ts'
import { allRollouts } from './summary.ts'
import { takeToken } from './token.ts'
import { App } from './views/app/app.tsx'
import { Audit } from './views/audit.tsx'
import { DivergenceView } from './views/divergence.tsx'
import { Events } from './views/events.tsx'
import { Home } from './views/home.tsx'
import { Image, ImagesView } from './views/images.tsx'
import { Member } from './views/member.tsx'
import { MembersView } from './views/members.tsx'
import { Overview } from './views/overview.tsx'
import { Rollout, Rollouts } from './views/rollouts.tsx'

const PLACES = [
  { view: 'apps', also: 'app', link: '#/', word: 'Apps' },
  { view: 'fleet', also: 'fleet', link: '#/fleet', word: 'Fleet' },
  { view: 'members', also: 'member', link: '#/members', word: 'Members' },
  { view: 'rollouts', also: 'rollout', link: '#/rollouts', word: 'Rollouts' },
  { view: 'images', also: 'image', link: '#/images', word: 'Images' },
  { view: 'divergence', also: 'divergence', link: '#/divergence', word: 'Divergence' },
  { view: 'events', also: 'events', link: '#/events', word: 'Events' },
  { view: 'audit', also: 'audit', link: '#/audit', word: 'Audit' },
] as const

const CONNECTION_WORDS: Readonly<Record<Connection, string>> = {
  connecting: 'connecting',
  live: 'live',
  lost: 'connection lost, trying again',
}

function Page() {
  const route = useRoute()
  const { fleet, connection } = useFleet()
  const answer = useAnswer<Info>('v1/info', 10_000, { refreshOn: connection === 'lost' })
  const info = answer.state === 'answered' ? answer.value : undefined
  // Treat a failed poll as a lost connection, because a dead event stream looks the same as an idle one.
  const now = answer.state === 'refused' ? 'lost' : connection
  const access = useAccess()
  const main = useRef<HTMLElement>(null)
  const nav = useRef<HTMLElement>(null)
  const place = 'name' in route ? `${route.view} ${route.name}` : route.view

  // After navigation, move both the scroll position and the keyboard focus to the top.
  const before = useRef(place)
  useLayoutEffect(() => {
    if (before.current === place) return
    before.current = place
    scrollTo(0, 0)
    main.current?.focus()
  }, [place])
  // On a phone the navigation bar scrolls, so keep the current tab in view.
  useEffect(() => {
    nav.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' })
  }, [route.view])
  useEffect(() => {
    document.title = `${'name' in route ? route.name : PLACES.find(({ view }) => view === route.view)!.word} · ${info?.name ?? 'fleetd'}`
  }, [place, info?.name])

  return (
    <>
      <header class="top">
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <div class="who">
          <b>{info?.name ?? 'fleetd'}</b>
          {info?.fleet != null && <span class="quiet"> fleet {short(info.fleet)}</span>}
        </div>
        <nav ref={nav} aria-label="Main navigation">
          {PLACES.map(({ view, also, link, word }) => (
            <a key={view} href={link} aria-current={route.view === view || route.view === also ? 'page' : undefined}>
              {word}
            </a>
          ))}
        </nav>
        {info?.fleet !== null && (
          <span class={`connection ${now}`} role="status">
            {CONNECTION_WORDS[now]}
          </span>
        )}
      </header>
      <main id="main" ref={main} tabIndex={-1}>
        {info !== undefined && info.fleet === null ? (
          <>
            <h1>No fleet yet</h1>
            <p>
              This daemon belongs to no fleet. <code>fleetctl init</code> makes one, <code>fleetctl join TOKEN</code>{' '}
              joins one.
            </p>
          </>
        ) : fleet.whole && access !== undefined ? (
          <Access.Provider value={access}>
            {answer.state === 'refused' && (
              <p class="why problem payload" role="alert">
                What you see may be out of date: {answer.reason}.
              </p>
            )}
            <AccessNotice />
            <LostQuorums />
            <View route={route} listed={fleet} info={info} />
          </Access.Provider>
        ) : (
          <p class="quiet">{answer.state === 'refused' ? answer.reason : 'Loading members …'}</p>
        )}
      </main>
    </>
  )
}

function View({ route, listed, info }: { route: PageRoute; listed: Fleet; info: Info | undefined }) {
  const list = valueIn(useAnswer<RolloutList>('v1/rollouts', 2_000))
  const rollouts = list === undefined ? [] : allRollouts(list)
  const replacing = replacingIn(rollouts)
  const fleet = useMemo(() => withReplacing(listed, replacing), [listed, replacing.join()])
  switch (route.view) {
    case 'fleet':
      return <Overview fleet={fleet} />
    case 'apps':
      return <Home fleet={fleet} rollouts={rollouts} />
    case 'app':
      return (
        <App
          key={`${route.group}/${route.name}`}
          fleet={fleet}
          rollouts={rollouts}
          group={route.group}
          name={route.name}
        />
      )
    case 'members':
      return <MembersView fleet={fleet} filter={route.filter} />
    case 'member':
      return <Member key={route.name} fleet={fleet} info={info} id={route.name} />
    case 'rollouts':
      return <Rollouts fleet={fleet} />
    case 'rollout':
      return <Rollout key={`${route.name}/${route.app}`} fleet={fleet} group={route.name} app={route.app} />
    case 'images':
      return <ImagesView fleet={fleet} />
    case 'image':
      return <Image key={route.name} fleet={fleet} digest={route.name} />
    case 'divergence':
      return <DivergenceView fleet={fleet} />
    case 'events':
      return (
        <Private title="Events" command="fleetctl events">
          <Events />
        </Private>
      )
    case 'audit': {
      const node = route.node || info?.id
      if (node === undefined) return null
      return (
        <Private title="Audit log" command={`fleetctl audit list ${fleet.members.get(node)?.name ?? ''}`}>
          <Audit key={node} fleet={fleet} node={node} self={node === info?.id} />
        </Private>
      )
    }
    default:
      return route satisfies never
  }
}

function useRoute(): PageRoute {
  const [route, setRoute] = useState(() => parseRoute(location.hash))
  // An ordinary effect would run later, and miss a change that comes right after the page has loaded.
  useLayoutEffect(() => {
    // Pasting the link into an open tab changes only the fragment.
    const onChange = (): void => (takeToken() ? location.reload() : setRoute(parseRoute(location.hash)))
    addEventListener('hashchange', onChange)
    return () => removeEventListener('hashchange', onChange)
  }, [])
  return route
}

takeToken()
render(<Page />, document.getElementById('page')!)
