import type { Digest, LayerLimit } from '../../../protocol/index.ts'
import { createListeners } from '../../base/listeners.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { RetentionReason } from '../../images/index.ts'
import type { LayerHost, ObservedLedgers } from './init.ts'
import type { Layer } from './layer.ts'
import { createLayerLimit } from './layer-limit.ts'

/** This host's layers and their drivers. The set grows when a release creates a layer. */
export interface LayerSet {
  /** All layers. This array is updated in place when a layer is added. */
  readonly all: readonly Layer[]
  readonly drivers: ReadonlyMap<string, Driver>
  add(layer: Layer, driver: Driver): void
  /** Call before a layer installs an app. Throws `refused` if the host has the maximum number of layers. */
  reserve(layer: string): void
  /** Call when all layers that exist at startup have been added. */
  markLoaded(): void
  /** Gives each layer its ledger (the group's or a local one), then passes all ledgers to the subscribers. */
  observe(ledgers: ObservedLedgers): void
  subscribe(listener: (ledgers: ObservedLedgers) => void): void
  /** Passes the most recently observed ledger to a newly added layer. */
  catchUp(layer: Layer): void
  consentChanged(): void
  /** Returns the current image of every layer except `layer`. */
  siblingsOf(layer: string): Readonly<Record<string, Digest | null>>
  healthBeside(layer: string): ReturnType<LayerHost['siblingsHealth']>
  /** Call when a layer's health changes, or when the host goes into or out of service. */
  healthChanged(layer?: string): void
  /** Notifies the other layers that `layer` has switched images. */
  flipped(layer: string): void
  /**
   * Whether the layer holds a permit. Ignores a permit held only because the host is offline and cannot verify its new
   * image, since the layer would give that up for a newer plan.
   */
  holdsPermit(layer: string): boolean
  /**
   * Lists the images that the layers need, with the reasons. Returns undefined until `markLoaded` is called, so that no
   * image is garbage-collected too early. An image that has failed is not needed once its layer has gone back.
   */
  imagesInUse(
    hasFailed: (layer: string, image: Digest) => boolean,
  ): Iterable<readonly [Digest, RetentionReason]> | undefined
  /** Stops all layers. Their programs keep running unless `leave` is set. */
  stop(options: { leave: boolean }): Promise<void>
}

export function createLayerSet(limit: () => LayerLimit): LayerSet {
  const all: Layer[] = []
  const drivers = new Map<string, Driver>()
  const observations = createListeners<[ObservedLedgers]>()
  let last: ObservedLedgers | undefined
  let isLoaded = false
  const others = (name: string | undefined): Layer[] => all.filter(layer => layer.name !== name)

  function catchUp(layer: Layer): void {
    const ledger = last?.of(layer.name)
    if (ledger !== undefined) layer.observe(ledger)
  }

  function* imagesInUse(
    hasFailed: (layer: string, image: Digest) => boolean,
  ): Generator<readonly [Digest, RetentionReason]> {
    for (const layer of all) {
      const driver = drivers.get(layer.name)!
      const { digest, previous } = driver.current()
      if (digest !== undefined) yield [digest, 'running']
      for (const image of new Set([...driver.holds(), ...(previous === undefined ? [] : [previous])]))
        if (image !== digest && !(layer.idle() && hasFailed(layer.name, image)))
          yield [image, image === previous ? 'previous' : 'staged']
      const wanted = layer.wanted()
      if (wanted !== null) yield [wanted, 'wanted']
    }
  }

  return {
    all,
    drivers,
    add(layer, driver) {
      drivers.set(layer.name, driver)
      all.push(layer)
    },
    reserve: createLayerLimit(all, limit),
    markLoaded() {
      isLoaded = true
    },
    observe(ledgers) {
      last = ledgers
      for (const layer of all) catchUp(layer)
      observations.emit(ledgers)
    },
    subscribe: observations.subscribe,
    catchUp,
    consentChanged() {
      for (const layer of all) layer.consentChanged()
    },
    siblingsOf: name => Object.fromEntries(others(name).map(layer => [layer.name, layer.status().digest])),
    healthBeside: name =>
      Object.fromEntries(
        others(name).map(layer => [
          layer.name,
          layer.isGone() || layer.status().digest === null ? null : layer.health(),
        ]),
      ),
    healthChanged(name) {
      for (const layer of others(name)) layer.siblingsHealthChanged()
    },
    flipped(name) {
      // Idle layers need no notification, because they check the other layers' images when they next stage an image.
      for (const layer of others(name)) if (layer.wanted() !== null) layer.siblingsChanged()
    },
    holdsPermit: name => all.some(layer => layer.name === name && layer.holdsPermit() && !layer.awaitsContact()),
    imagesInUse: hasFailed => (isLoaded ? imagesInUse(hasFailed) : undefined),
    async stop({ leave }) {
      for (const layer of all) await layer.stop()
      await Promise.all([...drivers.values()].map(driver => driver.stop({ leaveRunning: !leave })))
    },
  }
}
