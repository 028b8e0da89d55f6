// What a deploy knows when it decides.
import type {
  AppView,
  CheckedHost,
  Manifest,
  NodeId,
  Plan,
  Release,
  RolloutStatusView,
} from '../../../protocol/index.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import type { KeyRights } from '../../trust/signer.ts'
import type { DeployFile } from '../file/file.ts'
import type { FileChange } from '../file/mounted-files.ts'
import type { Source } from '../file/source.ts'
import { isPlacedAs } from '../operate/placement.ts'
import type { Healthcheck } from './image-facts.ts'
import { digestOf } from './release.ts'
import { isUnderWay } from './roll-out.ts'
import { type Namesake, versionConflict } from './versions.ts'

export interface DeployOptions {
  readonly version?: string | undefined
  readonly group?: string | undefined
  /** Set if the app is deployed together with the rest of this stack. */
  readonly stack?: string | undefined
  readonly dryRun?: boolean
  /** The source of the ingress, if one has to be added. */
  readonly caddy?: string | undefined
  /** The file that --export names. */
  readonly bundle?: string | undefined
  /** The deploy file's `rollout` section, overridden by flags. */
  readonly rollout: RolloutStartOptions
}

/** The facts that are known before the source is read. */
export interface DeployRequest {
  readonly file: DeployFile
  readonly group: string
  readonly release: Release
  readonly placement: Plan['placement']
  /** The hosts that the placement of the whole stack chose. */
  readonly assignment?: readonly NodeId[] | undefined
  readonly defaultFailover: boolean | undefined
  readonly rights: KeyRights
  /** The apps of the group, if the deploy may have to add an ingress to them. */
  readonly neighbours?: readonly AppView[] | undefined
}

export interface Facts extends DeployRequest {
  readonly now: number
  /** The node that fleetctl is connected to. */
  readonly daemon: NodeId
  readonly source: Source
  readonly manifest: Manifest
  readonly namesakes: readonly Namesake[]
  readonly app: AppView | undefined
  readonly running: Manifest | undefined
  /** For a dry run, the mounted files that differ from those of `running`. */
  readonly fileChanges?: readonly FileChange[]
  /** Before an app's first deploy in a stack, the app that has its name without the stack. */
  readonly unstacked?: AppView | undefined
  /** The app's newest rollout, unless that has completed. */
  readonly rollout: RolloutStatusView | undefined
  /** Names the hosts that still run the app although `rollout.select` excludes them. */
  readonly misplaced: string | undefined
  readonly services: readonly { readonly service: string; readonly groups: readonly string[] }[]
  /** Whether this command has already waited for a rollout of the release. */
  readonly hasWaited: boolean
  /** Present if `needsReadiness` asks for it. */
  readonly readiness?: Readiness
}

export interface Readiness {
  readonly hosts: readonly CheckedHost[]
  readonly healthcheck: Healthcheck
  readonly uploadBytes: number | undefined
}

/** How far the release has got. `awaited` means that this command has already reported its rollout. */
export type Progress = 'new' | 'rolling-out' | 'deployed' | 'awaited'

export function progressOf({ app, manifest, placement, now, hasWaited }: Facts): Progress {
  const digest = digestOf(manifest)
  if (hasWaited) return app === undefined || isPlacedAs(app, placement) ? 'awaited' : 'new'
  if (app === undefined) return 'new'
  if (isUnderWay(app.rollout)) {
    const { image, phase, expires = now } = app.rollout
    return image.digest === digest && phase !== 'paused' && expires >= now ? 'rolling-out' : 'new'
  }
  const present = app.hosts.filter(({ reachable, standing }) => reachable && standing?.state !== 'unselected')
  const runsEverywhere = app.target?.digest === digest && present.every(host => host.digest === digest)
  return runsEverywhere && isPlacedAs(app, placement) ? 'deployed' : 'new'
}

/** Whether the decision depends on what the hosts say about the release. */
export function needsReadiness(facts: Facts, { bundle, rollout }: DeployOptions): boolean {
  const progress = progressOf(facts)
  if (progress === 'new') return versionConflict(facts, facts.namesakes) === undefined
  return bundle !== undefined && (progress !== 'rolling-out' || rollout.detach === true)
}
