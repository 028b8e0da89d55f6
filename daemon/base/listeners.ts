/** Callbacks that run synchronously, in subscription order. If one throws, the exception propagates from `emit`. */
export interface Listeners<Args extends readonly unknown[]> {
  subscribe(listener: (...args: Args) => void): void
  emit(...args: Args): void
}

export function createListeners<Args extends readonly unknown[] = []>(): Listeners<Args> {
  const listeners: ((...args: Args) => void)[] = []
  return {
    subscribe: listener => void listeners.push(listener),
    emit(...args) {
      for (const listener of listeners) listener(...args)
    },
  }
}
