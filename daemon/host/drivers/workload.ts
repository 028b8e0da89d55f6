import { isDeepStrictEqual } from 'node:util'
import {
  type Digest,
  type Manifest,
  type Release,
  type RunSettings,
  runSettingsOf,
  secretsOf,
  settings,
} from '../../../protocol/index.ts'
import type { ContainerConfig, ProcessConfig } from './config.ts'

/** The settings for running one image, taken either from its release or from a layer declared in fleetd.yaml. */
export interface Workload {
  /** How the image is run. `nothing` means that the app was undeployed. */
  readonly runtime: 'process' | 'container' | 'nothing'
  readonly run: RunSettings
  /** The version of each secret, by its stored name. */
  readonly secrets: Readonly<Record<string, Digest>>
  readonly fromRelease: boolean
  /** Set if the host runs the program as the app's own user, whatever `run.user` asks for. */
  readonly hasOwnUser?: true
  /** Whether an undeploy (runtime `nothing`) also deletes FLEET_DATA. */
  readonly purge?: boolean
}

export const DEFAULT_RUN: RunSettings = settings.runSchema.parse({})

/** Converts a release to a workload. Throws `refused` for run settings that this version does not understand. */
export function releaseWorkload(kind: Manifest['kind'], release: Release): Workload {
  const { undeploy } = release
  const secrets = secretsOf(release)
  if (undeploy !== undefined)
    return { runtime: 'nothing', run: DEFAULT_RUN, secrets, fromRelease: true, purge: undeploy === 'purge' }
  return { runtime: kind === 'oci' ? 'container' : 'process', run: runSettingsOf(release), secrets, fromRelease: true }
}

export function configuredWorkload({ driver, ...run }: ProcessConfig | ContainerConfig): Workload {
  return { runtime: driver, run: { ...DEFAULT_RUN, ...run }, secrets: {}, fromRelease: false }
}

/**
 * For a layer declared in fleetd.yaml, selects the settings that take effect at daemon start, without a rollout. These
 * settings do not change how the program runs. Hooks are among them, because a broken hook would otherwise block the
 * rollout needed to fix it.
 */
const immediate = ({ hooks, drift, keep, maxAge }: RunSettings): Partial<RunSettings> => ({
  hooks,
  drift,
  keep,
  maxAge,
})

/** Overrides an image's saved settings with the settings from fleetd.yaml that take effect without a rollout. */
export const withImmediate = (pinned: Workload, configured: Workload): Workload =>
  pinned.runtime === 'nothing' ? pinned : { ...pinned, run: { ...pinned.run, ...immediate(configured.run) } }

/** Compares two workloads as JSON, so that `undefined` equals an absent key. */
export const isSameWorkload = (a: Workload, b: Workload): boolean =>
  isDeepStrictEqual(JSON.parse(JSON.stringify(a)), JSON.parse(JSON.stringify(b)))

/** Applies `change` to every value in which fleetd expands variables. Shell command lines are left to the shell. */
function mapTemplates(run: RunSettings, change: (template: string, isAddress: boolean) => string): RunSettings {
  const plain = (template: string): string => change(template, false)
  const address = (template: string): string => change(template, true)
  const mapValues = (map: Readonly<Record<string, string>>): Record<string, string> =>
    Object.fromEntries(Object.entries(map).map(([name, value]) => [name, plain(value)]))
  const checks = (list: RunSettings['checks']): RunSettings['checks'] =>
    list.map(check => ({
      ...check,
      http: check.http && address(check.http),
      tcp: check.tcp && address(check.tcp),
      ...(Array.isArray(check.exec) && { exec: check.exec.map(plain) }),
      tls: check.tls && {
        ...check.tls,
        ca: check.tls.ca && plain(check.tls.ca),
        serverName: check.tls.serverName && plain(check.tls.serverName),
      },
    }))
  return {
    ...run,
    command: Array.isArray(run.command) ? run.command.map(plain) : run.command,
    env: mapValues(run.env),
    ...(run.entrypoint && { entrypoint: run.entrypoint.map(plain) }),
    ...(run.labels && { labels: mapValues(run.labels) }),
    checks: checks(run.checks),
    ports: run.ports.map(address),
    volumes: run.volumes.map(plain),
    ...(run.files && {
      files: run.files.map(file => (file.content ? { ...file, content: plain(file.content) } : file)),
    }),
    ...(run.ingress?.bind !== undefined && { ingress: { ...run.ingress, bind: plain(run.ingress.bind) } }),
    services: Object.fromEntries(
      Object.entries(run.services).map(([name, service]) => [name, { ...service, checks: checks(service.checks) }]),
    ),
  }
}

/** The settings with this host's values in place of `${FLEET_…}`. */
export const expandRun = (run: RunSettings, variables: Readonly<Record<string, string>>): RunSettings =>
  mapTemplates(run, (template, isAddress) =>
    settings.expand(template, name => {
      const value = variables[name]
      const needsBrackets = isAddress && name === 'FLEET_ADDRESS' && value?.includes(':') && !template.includes('[$')
      return needsBrackets ? `[${value}]` : value
    }),
  )

/** Returns the tag variables that the settings use but this host does not define. */
export function missingTags(run: RunSettings, variables: Readonly<Record<string, string>>): string[] {
  const used = new Set(settings.variablesIn(JSON.stringify(run)))
  return [...used].filter(name => settings.isTagVariable(name) && variables[name] === undefined)
}
