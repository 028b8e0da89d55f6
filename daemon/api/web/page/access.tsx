import { type ComponentChildren, createContext } from 'preact'
import { useContext, useRef } from 'preact/hooks'
import { ACCESS_PATH, type AccessView } from '../../../../protocol/api/page.ts'
import { useAnswer } from './live.ts'

/**
 * How often the page polls its access level. It polls quickly until the first response, because nothing is rendered
 * before then. It keeps polling slowly, in case the daemon restarts with another setting.
 */
const POLL_MS = { first: 500, later: 10_000 }

/** What this user may see and do. */
export const Access = createContext<AccessView>({ restriction: null })

/** Polls the server for this user's access. Returns undefined until the first response. */
export function useAccess(): AccessView | undefined {
  const known = useRef<AccessView | undefined>(undefined)
  const answer = useAnswer<AccessView>(`.${ACCESS_PATH}`, known.current === undefined ? POLL_MS.first : POLL_MS.later)
  if (answer.state === 'answered') known.current = answer.value
  return known.current
}

export function AccessNotice() {
  const { restriction } = useContext(Access)
  if (restriction === null) return null
  return (
    <details class="why restricted">
      <summary>App output and some details are withheld from your user. Why, and how to see them</summary>
      <p>{restriction}.</p>
    </details>
  )
}

interface PrivateProps {
  /** The heading, if the children are a whole view. */
  readonly title?: string
  readonly what?: string
  /** The fleetctl command that shows the same information on the host. */
  readonly command: string
  readonly children: ComponentChildren
}

/** Renders its children if the user has full access, and otherwise suggests the equivalent fleetctl command. */
export function Private({ title, what = 'This', command, children }: PrivateProps) {
  if (useContext(Access).restriction === null) return <>{children}</>
  return (
    <>
      {title !== undefined && <h1>{title}</h1>}
      <p class="quiet">
        {what} is withheld from your user. To see it, run <code>sudo {command}</code> on the host.
      </p>
    </>
  )
}
