// The endpoints that `fleetctl ui` adds for the web page's buttons. They are no part of the API: the page and its server
// come from one build. The page's bundle includes this file, so it imports no schemas.
import type { AppView } from './apps.ts'

/** Each takes `group` and `app` in its query. GET returns `Rights`. */
export const RIGHTS_PATH = '/rights.json'
/** GET returns the app's newest `ActionView`, or null. POST takes an `ActionRequest`, and returns its `ActionView`. */
export const ACTION_PATH = '/action.json'

/** The name of the secret in the fragment of the link that `fleetctl ui` prints. */
export const TOKEN_PARAMETER = 'token'

/** What the user's key may do to one app. */
export interface Rights {
  /** Why it may do nothing. */
  readonly refusal: string | null
  /** How many operators must sign a plan that it signs. An order needs only one. */
  readonly signatures: number
}

export type Action =
  | { readonly verb: 'restart' | 'stop' | 'start' }
  /** Without `to`, undoes the rollout in progress. */
  | { readonly verb: 'rollback'; readonly to?: string | undefined }
  /** `wavesOver` says which wave the user saw, so that the order cannot skip the one after it. */
  | { readonly verb: 'promote'; readonly wavesOver: number }
  | { readonly verb: 'scale'; readonly replicas: number }

export interface ActionRequest {
  /** Chosen by the page for each confirmation. A request that is sent twice is carried out once. */
  readonly id: string
  /** The `revisionOf` the app as the user saw it. */
  readonly seen: string
  readonly action: Action
}

export interface ActionView {
  readonly id: string
  readonly verb: Action['verb']
  /** `unknown`: contact was lost, and the daemons carry on with whatever they had accepted. */
  readonly state: 'running' | 'done' | 'failed' | 'unknown'
  /** What the command has printed. */
  readonly output: string
}

/** Whether an app's rollout is still moving hosts to its release, or is paused on the way. */
export const isGoingForward = ({ rollout }: Pick<AppView, 'rollout'>): boolean =>
  rollout !== null && ['canary', 'rolling', 'soaking', 'paused'].includes(rollout.phase)

/** Changes whenever an action on the app would mean something else. */
export const revisionOf = (app: AppView): string =>
  JSON.stringify([app.target?.digest, app.rollout?.generation, isGoingForward(app), app.placement?.replicas])

export const wavesOverIn = ({ waves }: { readonly waves: readonly { readonly state: string }[] }): number =>
  waves.filter(({ state }) => state === 'over').length
