// Preloaded into a daemon. On SIGUSR2 it prints the total number of listeners on all live emitters and event targets.
// Node's own warning counts per target, and the busiest targets disable it.
import { EventEmitter, getEventListeners } from 'node:events'

/** @type {Map<WeakRef<EventEmitter | EventTarget>, Set<string | symbol>>} */
const targets = new Map()
/** @type {WeakMap<object, Set<string | symbol>>} */
const typesOf = new WeakMap()
/** @type {FinalizationRegistry<WeakRef<EventEmitter | EventTarget>>} */
const gone = new FinalizationRegistry(ref => targets.delete(ref))

/** @type {[object, string][]} */
const ways = [
  [EventEmitter.prototype, 'on'],
  [EventEmitter.prototype, 'addListener'],
  [EventEmitter.prototype, 'prependListener'],
  [EventTarget.prototype, 'addEventListener'],
]
for (const [prototype, method] of ways) {
  const counted = new Proxy(Reflect.get(prototype, method), {
    apply(add, target, args) {
      if (!typesOf.has(target)) {
        const [ref, types] = [new WeakRef(target), new Set()]
        typesOf.set(target, types)
        targets.set(ref, types)
        gone.register(target, ref)
      }
      typesOf.get(target)?.add(args[0])
      return Reflect.apply(add, target, args)
    },
  })
  Reflect.set(prototype, method, counted)
}

// Runs after the garbage collection that the same signal triggers in the daemon.
process.on('SIGUSR2', () =>
  setImmediate(() => {
    let count = 0
    for (const [ref, types] of targets) {
      const target = ref.deref()
      if (target !== undefined) for (const type of types) count += getEventListeners(target, type).length
    }
    process.stderr.write(`listeners: ${count}\n`)
  }),
)
