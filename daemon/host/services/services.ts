import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { type Health, type LayerStatus, LIMITS, type Service, type ServiceVitals } from '../../../protocol/index.ts'
import { type Checks, createChecks } from '../drivers/checks.ts'
import type { ActiveSettings } from '../drivers/index.ts'
import type { ServicesConfig } from './config.ts'

/** A layer's health, and where it stands in its replacement. */
export interface LayerCondition {
  readonly health: Health
  readonly state: LayerStatus['state']
}

type ReleasedServices = Pick<ActiveSettings, 'services' | 'shell'>

/** What this host offers to others. */
export interface Services {
  /** As its record says it; undefined where there is none. */
  offered(): Service[] | undefined
  /** The layer that offers a service; null for a service of no layer, undefined for one that is not offered. */
  layerOf(service: string): string | null | undefined
  /** Sets the services that the release in a layer declares. */
  release(layer: string, services: ReleasedServices): void
  /** How each does now. */
  states(): readonly ServiceVitals[] | undefined
  /** Resolves when those who were sent to the services of this layer, or of the whole host, have had time to notice that they are no more. */
  quiesce(layer: string | null, signal: AbortSignal): Promise<void>
  /** Begins to look; `onChange` is not called before. */
  start(): void
  stop(): void
}

export interface ServicesInit {
  readonly config: ServicesConfig
  /** Undefined for a layer that this host does not have. */
  readonly layer: (name: string) => LayerCondition | undefined
  /** All of the host is out of service: an operator wants it so, or another host is taking its place. */
  readonly drained: () => boolean
  /** Where and with what commands of checks run. */
  readonly setting: { readonly cwd: string; readonly env: Readonly<Record<string, string>> }
  onChange(): void
}

interface Offer extends Omit<ServicesConfig[string], 'checks'> {
  readonly name: string
  readonly checks: Checks
}

export function createServices({ config, layer, drained, setting, onChange }: ServicesInit): Services {
  const offersOf = (services: ServicesConfig): Offer[] =>
    Object.entries(services).map(([name, service]) => ({
      ...service,
      name,
      checks: createChecks(service.checks, onChange),
    }))
  const configured = offersOf(config)
  const released = new Map<string, { readonly source: ReleasedServices; readonly offers: readonly Offer[] }>()

  /** Of two with one name, the one from the host's configuration or from the older layer counts. */
  const offers = (): Offer[] =>
    [...configured, ...[...released.values()].flatMap(each => each.offers)]
      .filter((offer, at, all) => all.findIndex(({ name }) => name === offer.name) === at)
      .slice(0, LIMITS.services)
  const unlessEmpty = <T>(list: T[]): T[] | undefined => (list.length === 0 ? undefined : list)

  return {
    offered: () => unlessEmpty(offers().map(({ name, port, protocol }) => ({ name, port, protocol }))),
    layerOf: service => {
      const offer = offers().find(({ name }) => name === service)
      return offer && (offer.layer ?? null)
    },
    states: () =>
      unlessEmpty(
        offers().map(({ name, weight, layer: of, checks }) => {
          const condition = of === undefined ? undefined : layer(of)
          const health = of === undefined ? 'passing' : (condition?.health ?? 'unknown')
          return {
            name,
            health: worse(health, checks.health().health),
            weight: drained() || (condition !== undefined && GOING_DOWN.includes(condition.state)) ? 0 : weight,
          }
        }),
      ),
    release(name, source) {
      const before = released.get(name)
      const { services, shell } = source
      if (before !== undefined && before.source.shell === shell && isDeepStrictEqual(before.source.services, services))
        return
      for (const { checks } of before?.offers ?? []) checks.stop()
      const next = offersOf(services).map(offer => ({ ...offer, layer: name }))
      if (shell !== undefined) for (const { checks } of next) checks.reset(shell)
      released.set(name, { source, offers: next })
    },
    async quiesce(name, signal) {
      const affected = offers().filter(service => name === null || service.layer === name)
      const longest = Math.max(0, ...affected.map(({ drain }) => drain))
      if (longest > 0) await sleep(longest, undefined, { signal })
    },
    start() {
      for (const { checks } of configured) checks.reset(setting)
    },
    stop() {
      for (const { checks } of [...configured, ...[...released.values()].flatMap(each => each.offers)]) checks.stop()
    },
  }
}

/** From the permit to the new program: what runs is about to be stopped, or has just been. */
const GOING_DOWN: readonly LayerStatus['state'][] = ['draining', 'starting', 'reverting']
const BADNESS: readonly Health[] = ['passing', 'unknown', 'failing']
const worse = (a: Health, b: Health): Health => (BADNESS.indexOf(a) > BADNESS.indexOf(b) ? a : b)
