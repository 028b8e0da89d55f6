import { setTimeout as sleep } from 'node:timers/promises'
import { type Health, type LayerStatus, LIMITS, type Service, type ServiceReport } from '../../../protocol/index.ts'
import { GOING_DOWN } from '../../../rollout/index.ts'
import { createChecks } from '../drivers/checks/checks.ts'
import type { ActiveSettings } from '../drivers/index.ts'
import type { ServicesConfig } from './config.ts'

/** A layer's health and replacement state. */
export interface LayerCondition {
  readonly health: Health
  readonly state: LayerStatus['state']
}

type ReleasedServices = ActiveSettings['services']

/** The services that this host advertises to other members. */
export interface Services {
  /** The services to list in this node's gossiped member record. Undefined if there are none. */
  offered(): Service[] | undefined
  /** Returns the layer that offers a service: null if the service has no layer, undefined if the service is unknown. */
  layerOf(service: string): string | null | undefined
  /** Sets the services that the release in a layer declares. */
  release(layer: string, services: ReleasedServices): void
  /** The current health and weight of each service. */
  states(): readonly ServiceReport[] | undefined
  /**
   * Gives clients time to move away, by waiting for the longest `drain` time among a layer's services. If `layer` is
   * null, all of the host's services count.
   */
  quiesce(layer: string | null, signal: AbortSignal): Promise<void>
  /** Starts the checks. `onChange` is not called before this. */
  start(): void
  stop(): void
}

export interface ServicesInit {
  readonly config: ServicesConfig
  /** Looks up a layer's condition. Returns undefined if this host has no such layer. */
  readonly layer: (name: string) => LayerCondition | undefined
  /** Whether the whole host is out of service, because an operator drained it or a successor is replacing it. */
  readonly drained: () => boolean
  /** The directory and environment of `exec` checks. */
  readonly setting: { readonly cwd: string; readonly env: Readonly<Record<string, string>> }
  onChange(): void
}

interface Offer extends Omit<ServicesConfig[string], 'checks'> {
  readonly name: string
  /** The result of the service's own checks. */
  readonly health: Health
  readonly address?: string | undefined
}

export function createServices({ config, layer, drained, setting, onChange }: ServicesInit): Services {
  const configured = Object.entries(config).map(([name, service]) => ({
    ...service,
    name,
    checks: createChecks(service.checks, onChange),
  }))
  const released = new Map<string, ReleasedServices>()

  /**
   * Lists all services. If names clash, a service from fleetd.yaml wins over a layer's service, and an older layer wins
   * over a newer one.
   */
  const offers = (): Offer[] => {
    const seen = new Set<string>()
    return [
      ...configured.map(service => ({ ...service, health: service.checks.health().health })),
      ...[...released].flatMap(([layer, services]) => services.map(service => ({ ...service, layer }))),
    ]
      .filter(({ name }) => !seen.has(name) && seen.add(name))
      .slice(0, LIMITS.services)
  }
  const unlessEmpty = <T>(list: T[]): T[] | undefined => (list.length === 0 ? undefined : list)

  return {
    offered: () =>
      unlessEmpty(
        offers().map(({ name, port, protocol, address }) => ({ name, port, protocol, ...(address && { address }) })),
      ),
    layerOf: service => {
      const offer = offers().find(({ name }) => name === service)
      return offer && (offer.layer ?? null)
    },
    states() {
      // Ask once, because the answer looks at every layer.
      let isDrained: boolean | undefined
      return unlessEmpty(
        offers().map(({ name, weight, layer: of, health: own }) => {
          isDrained ??= drained()
          const condition = of === undefined ? undefined : layer(of)
          const health = of === undefined ? 'passing' : (condition?.health ?? 'unknown')
          return {
            name,
            health: worse(health, own),
            weight: isDrained || (condition !== undefined && GOING_DOWN.includes(condition.state)) ? 0 : weight,
          }
        }),
      )
    },
    release: (name, services) => void released.set(name, services),
    async quiesce(name, signal) {
      const affected = offers().filter(service => name === null || service.layer === name)
      const longest = Math.max(0, ...affected.map(({ drain }) => drain))
      if (longest > 0) await sleep(longest, undefined, { signal })
    },
    start() {
      for (const { checks } of configured) checks.reset(setting)
    },
    stop() {
      for (const { checks } of configured) checks.stop()
    },
  }
}

const BY_SEVERITY: readonly Health[] = ['passing', 'unknown', 'failing']
const worse = (a: Health, b: Health): Health => (BY_SEVERITY.indexOf(a) > BY_SEVERITY.indexOf(b) ? a : b)
