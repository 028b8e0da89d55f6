import { useMemo, useRef } from 'preact/hooks'
import type { Alert } from '../../../../../protocol/alerts.ts'
import type { PromisesView, RolloutStatusView } from '../../../../../protocol/index.ts'
import { type Fleet, TROUBLE } from '../fleet.ts'
import { numberOf, printable, whenOf } from '../format.ts'
import { useAnswer, valueIn } from '../live.ts'
import { Mark } from '../parts.tsx'
import { type AppList, type Trouble, troublesOf } from '../problems.ts'
import { appLink, memberLink, membersLink } from '../route.ts'

/** Listing apps asks their hosts, so it is polled slowly. Their health comes with the stream of members. */
const POLL_MS = 5_000
const PROMISES_POLL_MS = 30_000
/** How many troubles are shown before the rest are folded away, and how many of those unfold. */
const SHOWN = 4
const UNFOLDED = 200

interface PolledApps {
  /** The last list that arrived. It outlasts a failed poll, so that the user does not lose their place. */
  readonly list: AppList | undefined
  /** Why the last poll failed. */
  readonly problem: string | undefined
  readonly troubles: readonly Trouble[]
  /** Whether the list is from before `endedAction`. */
  readonly isOutdated: boolean
}

/**
 * Polls all apps, or one, and works out their troubles. A step of one of `rollouts` refreshes them at once, and so does
 * the id of an action that has ended.
 */
export function useApps(
  fleet: Fleet,
  rollouts: readonly RolloutStatusView[],
  only?: { readonly group: string; readonly app: string },
  endedAction?: string,
): PolledApps {
  const refreshOn = [...rollouts.map(({ generation, phase }) => `${generation} ${phase}`), endedAction].join()
  const answer = useAnswer<AppList>(`v1/apps?${new URLSearchParams(only)}`, POLL_MS, { refreshOn })
  const before = useMemo(() => endedAction && answer, [endedAction])
  const isOutdated = answer === before
  const query = new URLSearchParams(only && { group: only.group })
  const alerts = valueIn(useAnswer<{ alerts: Alert[] }>(`v1/alerts?${query}`, POLL_MS))?.alerts
  const promises = valueIn(useAnswer<PromisesView>(only ? undefined : 'v1/promises', PROMISES_POLL_MS))?.promises
  const known = useRef<AppList | undefined>(undefined)
  known.current = valueIn(answer) ?? known.current
  const list = known.current
  const troubles = useMemo(
    () => troublesOf(fleet, list ?? { apps: [], unknown: [] }, alerts ?? [], promises),
    [fleet, list, alerts, promises],
  )
  if (answer.state !== 'refused') return { list, troubles, isOutdated, problem: undefined }
  const cause = answer.code === 'not-found' ? 'the daemon is too old to list apps; upgrade it' : answer.reason
  return {
    list,
    troubles,
    isOutdated,
    problem: `${list === undefined ? 'No apps are shown' : 'This is out of date'}: ${cause}.`,
  }
}

/** `isLinked`: each trouble links to its app or hosts. */
export function Troubles({ troubles, isLinked = false }: { troubles: readonly Trouble[]; isLinked?: boolean }) {
  if (troubles.length === 0) return null
  const listOf = (some: readonly Trouble[]) => (
    <ul class="troubles">
      {some.map(trouble => (
        <Item key={`${trouble.group} ${trouble.summary}`} trouble={trouble} isLinked={isLinked} />
      ))}
    </ul>
  )
  return (
    <>
      {listOf(troubles.slice(0, SHOWN))}
      {troubles.length > SHOWN && (
        <details class="more">
          <summary>{numberOf(troubles.length - SHOWN)} more</summary>
          {listOf(troubles.slice(SHOWN, SHOWN + UNFOLDED))}
          {troubles.length > SHOWN + UNFOLDED && (
            <p class="quiet">
              For the rest, see <code>fleetctl alerts</code> and <code>fleetctl status</code>.
            </p>
          )}
        </details>
      )}
    </>
  )
}

function Item({ trouble, isLinked }: { trouble: Trouble; isLinked: boolean }) {
  const { kind, severity, group, app, node, cause, remedy, command, output, since } = trouble
  const summary = printable(trouble.summary)
  const hostsLink =
    node !== undefined
      ? memberLink(node)
      : membersLink({ group, condition: kind === 'disk' || kind === 'certificate' ? '' : TROUBLE })
  return (
    <li class={`is-${severity}`}>
      <p>
        <Mark condition={severity === 'problem' ? 'failing' : 'suspect'} />
        <span class="unseen">{severity}: </span>{' '}
        <b>{isLinked ? <a href={app === undefined ? hostsLink : appLink(group, app)}>{summary}</a> : summary}</b>{' '}
        {since !== undefined && <span class="quiet">{whenOf(since, Date.now())}</span>}
      </p>
      {cause && <p>{printable(cause)}</p>}
      {(remedy || command) && (
        <p class="quiet">
          {printable(remedy ?? '')} {command && <code>{printable(command)}</code>}
        </p>
      )}
      {output && !isLinked && <pre class="output">{printable(output)}</pre>}
    </li>
  )
}
