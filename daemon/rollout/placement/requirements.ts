import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, type Manifest, type Millis, type Release, settings } from '../../../protocol/index.ts'
import {
  appsOf,
  type LedgerValue,
  NO_REQUIREMENTS,
  type PortClaim,
  type Requirements,
  type RequirementsLookup,
  selectorsOf,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { boundBy, expandRun, isLoopback } from '../../host/drivers/index.ts'
import { compileSelectors } from '../host-labels.ts'

const LOAD_TIMEOUT_MS = 3_000
/** The minimum interval between attempts to fetch an unavailable manifest. Callers wait only for the first attempt. */
const RETRY_MS = 2_000
const CONCURRENCY = 8
const MAX_IMAGES = 4_096
/** Stands for FLEET_ADDRESS, which only the host knows, but which is the same for all of its apps. */
const OWN_ADDRESS = 'own-address.invalid'

/**
 * Returns `run.resources.memory` in bytes, or 0 if that is not set or the app is stopped. It parses no other setting, so
 * it also accepts newer release formats.
 */
export function memoryLimitOf({ run }: Release): number {
  const { memory } = settings.isRecord(run.resources) && run.stopped === undefined ? run.resources : {}
  return settings.resourcesSchema.safeParse({ memory }).data?.memory ?? 0
}

/** Unlike `isLocalAddress`, ignores this node's interfaces, so that every node gets the same answer. */
const isOnEveryHost = (host: string): boolean =>
  isLoopback(host) || [OWN_ADDRESS, 'localhost', '0.0.0.0', '::'].includes(host)

const isBindable = ({ protocol, host, first, last }: PortClaim): boolean =>
  ['tcp', 'udp', 'sctp'].includes(protocol) && !host.includes('$') && first >= 1 && last <= 65_535

/** Parses only the settings that name ports. A port or an address with an unknown variable claims nothing. */
function portsOf(kind: Manifest['kind'], { run: { ports, env, checks } }: Release): Requirements['ports'] {
  const runtime = kind === 'oci' ? 'container' : 'process'
  const PORT = settings.isRecord(env) ? env.PORT : undefined
  if (runtime === 'process' && PORT === undefined) return undefined
  const run = settings.runSchema.safeParse(runtime === 'container' ? { ports } : { env: { PORT }, checks }).data
  if (run === undefined) return undefined
  const claimsOn = (tags: Readonly<Record<string, string>>): PortClaim[] => {
    const variables = Object.fromEntries(Object.entries(tags).map(([key, value]) => [settings.tagVariable(key), value]))
    const expanded = expandRun(run, { ...variables, FLEET_ADDRESS: OWN_ADDRESS })
    return boundBy({ runtime, run: expanded }, isOnEveryHost).filter(isBindable)
  }
  if (settings.variablesIn(JSON.stringify(run)).some(settings.isTagVariable)) return claimsOn
  const claims = claimsOn({})
  return claims.length === 0 ? undefined : () => claims
}

/** Paths that exist on every host, so that two apps that mount one do not exchange files through it. */
const SYSTEM_PATH = /^\/($|(etc|dev|proc|sys|run|usr|lib|var\/run)(\/|$))/

/** Whether a mount of this path of the host may hold an app's data. */
export const mayHoldData = (path: string): boolean => path.startsWith('/') && !SYSTEM_PATH.test(path)

const texts = (list: unknown): string[] => (Array.isArray(list) ? list.filter(each => typeof each === 'string') : [])

const writesToHost = ({ run }: Release): boolean =>
  texts(run.volumes)
    .map(settings.splitVolume)
    .some(({ source = '', options }) => mayHoldData(source) && !options.includes('ro'))

/** Names a stack's shared volumes, and the paths of the host that serve as one. */
function volumesOf({ run: { stack, sharedVolumes, volumes } }: Release): Requirements['volumes'] {
  const paths = texts(volumes)
    .flatMap(volume => settings.splitVolume(volume).source ?? [])
    .filter(mayHoldData)
  const names = [...texts(sharedVolumes), ...paths]
  return typeof stack === 'string' && names.length > 0 ? names.map(name => `${stack} ${name}`) : undefined
}

export const requirementsOf = (kind: Manifest['kind'], release: Release | undefined): Requirements =>
  release === undefined
    ? NO_REQUIREMENTS
    : {
        memory: memoryLimitOf(release),
        ports: release.run.stopped === undefined ? portsOf(kind, release) : undefined,
        volumes: volumesOf(release),
        ...(writesToHost(release) && { writesToHost: true }),
        ...(release.run.restart === 'never' && { runsOnce: true }),
      }

/** The requirements of the releases that a group runs, from their manifests. */
export interface RequirementsCache extends RequirementsLookup {
  /** Fetches the requirements that are not cached yet. Waits a few seconds at most, and never rejects. */
  load(value: LedgerValue): Promise<void>
}

export interface RequirementsCacheInit extends Pick<RequirementsLookup, 'plans'> {
  manifest(image: Digest, signal: AbortSignal): Promise<Manifest | undefined>
  members(): readonly MemberSnapshot[]
  now(): Millis
}

export function createRequirementsCache({ manifest, members, plans, now }: RequirementsCacheInit): RequirementsCache {
  const known = new Map<Digest, Requirements>()
  const attempts = new Map<Digest, { readonly at: Millis; readonly first: Promise<void> }>()

  async function fetch(image: Digest, signal: AbortSignal): Promise<void> {
    const found = await manifest(image, signal).catch(() => undefined)
    if (found !== undefined) known.set(image, requirementsOf(found.kind, found.release))
  }

  function imagesIn(value: LedgerValue): Set<Digest> {
    const apps = appsOf(value, plans)
    const names = new Set(apps.map(({ layer }) => layer))
    const running = members()
      .filter(({ group }) => group === value.group)
      .flatMap(({ layers }) => layers.flatMap(({ layer, digest }) => (names.has(layer) ? (digest ?? []) : [])))
    const wanted = apps.flatMap(({ target, terms }) => [target?.image ?? [], terms?.image ?? []].flat())
    return new Set([...new Set([...wanted, ...running])].slice(0, MAX_IMAGES / 2))
  }

  return {
    plans,
    of: image => known.get(image) ?? NO_REQUIREMENTS,
    async load(value) {
      const images = imagesIn(value)
      if (attempts.size > MAX_IMAGES)
        for (const map of [attempts, known]) for (const image of map.keys()) if (!images.has(image)) map.delete(image)
      const unknown = [...images].filter(image => !known.has(image))
      const isDue = (image: Digest): boolean => now() - (attempts.get(image)?.at ?? -RETRY_MS) >= RETRY_MS
      const due = unknown.filter(isDue)
      if (due.length > 0) {
        const [inTurn, signal] = [pLimit(CONCURRENCY), timeLimit(LOAD_TIMEOUT_MS)]
        for (const image of due) {
          const attempt = inTurn(fetch, image, signal)
          attempts.set(image, { at: now(), first: attempts.get(image)?.first ?? attempt })
        }
      }
      const selectors = appsOf(value, plans).flatMap(selectorsOf)
      await Promise.allSettled([compileSelectors(selectors), ...unknown.map(image => attempts.get(image)?.first)])
    },
  }
}
