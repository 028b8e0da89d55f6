import type { Digest } from '../../protocol/index.ts'
import { isDenied, type LedgerValue } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { ImageDemand } from '../images/demand.ts'
import type { Ledger } from '../ledger/index.ts'
import { labelsOf } from './host-labels.ts'
import { imagesBeingRolledOut } from './layer/images.ts'
import type { LayerSet } from './layer/layer-set.ts'
import { imagesForFailover, imagesToKeep, type RetentionView } from './retained-images.ts'

/** Tells the image store what this host's layers and the fleet's rollouts need. */
export function createImageDemand(
  { network, directory, labels }: Pick<NodeContext, 'network' | 'directory' | 'labels'>,
  ledger: Pick<Ledger, 'known' | 'plans' | 'host'>,
  layers: Pick<LayerSet, 'all' | 'imagesInUse'>,
): ImageDemand {
  const viewWith = (isWhole: RetentionView['isWhole']): RetentionView => ({
    self: network.self,
    members: directory.all(),
    plans: ledger.plans.get,
    isWhole,
  })
  const followedBy = (layer: string): LedgerValue | undefined =>
    ledger.host.local().get(layer)?.value ?? ledger.known(labels().group)
  const hasFailed = (layer: string, image: Digest): boolean => {
    const value = followedBy(layer)
    return value !== undefined && isDenied(value, image)
  }
  return {
    inUse: () => layers.imagesInUse(hasFailed),
    beingRolledOut: () => imagesBeingRolledOut(ledger, wallClock()),
    retained(isWhole) {
      const view = viewWith(isWhole)
      const kept = ledger.plans.newest().map(({ body: plan }) => {
        const isOwn = plan.group === labels().group && layers.all.some(own => own.name === plan.layer && !own.isGone())
        return imagesToKeep(view, { plan, isOwn, ledger: isOwn ? followedBy(plan.layer) : ledger.known(plan.group) })
      })
      return { own: kept.flatMap(({ own }) => own), spare: kept.flatMap(({ spare }) => spare) }
    },
    forFailover(isWhole) {
      const value = ledger.known(labels().group)
      return value === undefined ? [] : imagesForFailover(viewWith(isWhole), value, labelsOf)
    },
  }
}
