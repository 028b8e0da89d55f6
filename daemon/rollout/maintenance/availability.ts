import type { Health, LayerState } from '../../../protocol/index.ts'
import { isWrittenOff, WRITTEN_OFF } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { LayerView } from '../layer/layer.ts'

/**
 * The layer states from drain to verification, in which the host is out of service and the rollout checks its health.
 */
const REPLACING: readonly LayerState[] = ['draining', 'starting', 'verifying', 'reverting']

/** Reports whether this host is in service, for service discovery and for the host's health objectives (promises). */
export interface HostAvailability {
  /** Returns a layer's health and state, or undefined if the host has no such layer. */
  layer(name: string): { health: Health; state: LayerState } | undefined
  /**
   * Whether the whole host is out of service: drained or declared lost by an operator, or handing over to a replacement
   * host.
   */
  isOutOfService(): boolean
  /**
   * Returns why a layer's host promises are suspended, or null if they are active. Pass undefined for the promises that
   * apply to the whole host.
   */
  promisesSuspended(layer: string | undefined): string | null
}

/** `onWriteOff` is called when the group writes this host off, and when it readmits the host. */
export function createHostAvailability(
  { network, labels, log }: NodeContext,
  ledger: Pick<Ledger, 'subscribe'>,
  layers: readonly LayerView[],
  isDrained: () => boolean,
  onWriteOff: () => void,
): HostAvailability {
  /** Whether the group has declared this host permanently lost, according to the last known ledger value. */
  let isWithdrawn = false
  ledger.subscribe(value => {
    if (value.group !== labels().group || isWrittenOff(value, network.self) === isWithdrawn) return
    isWithdrawn = !isWithdrawn
    if (isWithdrawn) log.warn(`withdrawing all services: ${WRITTEN_OFF}`)
    else log.info('this host was readmitted to its group and is offering its services again')
    onWriteOff()
  })
  const isReplacing = (layer: LayerView): boolean => {
    const { state, surges } = layer.status()
    // A host that is being replaced by a successor keeps serving while the successor starts, and stops only when
    // drained.
    return surges === true ? state === 'draining' : REPLACING.includes(state)
  }
  return {
    layer(name) {
      const layer = layers.find(each => each.name === name)
      if (layer === undefined) return undefined
      const { state, completed } = layer.status()
      // A service that the host's configuration ties to a stopped app must get no traffic.
      return { health: completed === 'stopped' ? 'unknown' : layer.health().health, state }
    },
    isOutOfService: () =>
      isDrained() || isWithdrawn || layers.some(layer => layer.status().surges === true && isReplacing(layer)),
    promisesSuspended(name) {
      if (isDrained()) return 'the host is drained'
      const replacing = layers.find(isReplacing)
      if (replacing !== undefined) return `layer ${replacing.name} is being replaced`
      const own = layers.find(layer => layer.name === name)
      if (own?.status().completed === 'stopped') return `${name} is stopped`
      return own?.status().digest === null ? `nothing is installed in layer ${name} yet` : null
    },
  }
}
