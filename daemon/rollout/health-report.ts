import { isDeepStrictEqual } from 'node:util'
import type { SelfVitals } from '../../membership/index.ts'
import { type Digest, type Health, LIMITS } from '../../protocol/index.ts'
import type { Roster } from '../cluster/members/directory.ts'
import type { Keeping } from '../host/drift/index.ts'
import type { Promises } from '../host/promises/index.ts'
import type { Services } from '../host/services/index.ts'
import type { Images } from '../images/index.ts'
import type { Keeper } from '../images/replicas/index.ts'
import type { Drains } from './drains.ts'
import type { Layer } from './layer.ts'

/** Whom this node's vitals are read from. */
export interface VitalParts {
  readonly layers: readonly Layer[]
  readonly images: Pick<Images, 'get' | 'holdings'>
  readonly keeper: Pick<Keeper, 'kept' | 'inventory' | 'isWhole' | 'isFull'>
  readonly services: Pick<Services, 'states' | 'offered'>
  readonly promises: Pick<Promises, 'states'>
  readonly keeping: Pick<Keeping, 'taints'>
  readonly drains: Pick<Drains, 'report'>
}

/** Tells the fleet how this node is. */
export interface Vitals {
  /** Something of it has changed: it is told once for all changes of one turn. */
  changed(): void
  /** The parts are there: before that there is nothing to tell. */
  from(parts: VitalParts): void
}

/**
 * How long a layer's steps up to its permit wait for what else there is to tell: when a rollout begins, the whole group takes them at once, and what one says all hear. At
 * the least, and for each member. Milliseconds.
 */
const STEPS_WAIT = { least: 3_000, each: 50 }
const STEPS: ReadonlySet<string> = new Set(['running', 'fetching', 'staged', 'waiting'])

export function createVitals(roster: Roster): Vitals {
  let parts: VitalParts | undefined
  let told: SelfVitals | undefined
  let looking = false
  let later: NodeJS.Timeout | undefined
  const tell = (vitals: SelfVitals): void => {
    clearTimeout(later)
    later = undefined
    told = vitals
    roster.members()?.setVitals(vitals)
  }
  return {
    changed() {
      if (looking) return
      looking = true
      setImmediate(() => {
        looking = false
        if (parts === undefined) return
        const members = roster.members()
        const services = parts.services.offered() ?? []
        if (members !== undefined && !isDeepStrictEqual(services, members.record().services ?? []))
          members.changeRecord({ services })
        const vitals = vitalsOf(parts)
        if (told === undefined || !isDeepStrictEqual(withoutSteps(vitals), withoutSteps(told))) return tell(vitals)
        if (later !== undefined) return
        const wait = Math.max(STEPS_WAIT.least, STEPS_WAIT.each * (roster.members()?.stats().alive ?? 0))
        later = setTimeout(() => parts !== undefined && tell(vitalsOf(parts)), wait).unref()
      })
    },
    from(given) {
      parts = given
    },
  }
}

const withoutSteps = (vitals: SelfVitals): unknown => ({
  ...vitals,
  layers: vitals.layers.map(layer => ({
    ...layer,
    progress: null,
    state: STEPS.has(layer.state) ? null : layer.state,
  })),
})

function vitalsOf(parts: VitalParts): SelfVitals {
  const { images, keeper, services, promises, keeping, drains } = parts
  const layers = parts.layers.filter(layer => !layer.isGone()).slice(0, LIMITS.layers)
  const states = layers.map(layer => layer.health())
  const failing = states.find(state => state.health === 'failing')
  const allPass = states.length > 0 && states.every(state => state.health === 'passing')
  const health: Health = failing !== undefined ? 'failing' : allPass ? 'passing' : 'unknown'
  const reason = (failing ?? states.find(state => state.health !== 'passing'))?.reason ?? ''
  // What is to run here comes first: it is what others fetch when there are more images than can be told.
  const wanted = layers.flatMap(layer => layer.wanted() ?? []).filter(image => images.get(image) !== undefined)
  // Then copies, but no more than half: of those others know who should have them.
  const copies = keeper
    .kept()
    .filter(image => images.get(image) !== undefined)
    .slice(0, LIMITS.namedCopies)
  const told = [...new Set<Digest>([...wanted, ...copies, ...images.holdings().toReversed()])].slice(0, LIMITS.images)
  const whole = told.filter(keeper.isWhole)
  const inventory = keeper.inventory()
  const serviceStates = services.states()
  const promiseStates = promises.states()
  const drain = drains.report()
  return {
    ...(serviceStates === undefined ? {} : { services: serviceStates }),
    ...(promiseStates === undefined ? {} : { promises: promiseStates }),
    health,
    reason: reason.slice(0, 512),
    layers: layers.map(layer => layer.status()),
    images: [...whole, ...told.filter(image => !whole.includes(image))],
    whole: whole.length,
    ...(inventory === undefined ? {} : { inventory }),
    full: keeper.isFull(),
    taint: keeping.taints(),
    ...(drain === null ? {} : { drained: drain.reason.slice(0, 512) }),
  }
}
