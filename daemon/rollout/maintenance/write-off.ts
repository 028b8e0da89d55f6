import { isWrittenOff, WRITTEN_OFF } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'

/**
 * Returns a function that tells whether the group has declared this host permanently lost ("written off"), according to
 * the last known ledger value.
 */
export function watchWriteOff(
  { network, labels, log }: Pick<NodeContext, 'network' | 'labels' | 'log'>,
  ledger: Pick<Ledger, 'subscribe'>,
  onChange: () => void,
): () => boolean {
  let isWithdrawn = false
  ledger.subscribe(value => {
    if (value.group !== labels().group || isWrittenOff(value, network.self) === isWithdrawn) return
    isWithdrawn = !isWithdrawn
    if (isWithdrawn) log.warn(`withdrawing all services: ${WRITTEN_OFF}`)
    else log.info('this host was readmitted to its group and is offering its services again')
    onChange()
  })
  return () => isWithdrawn
}
