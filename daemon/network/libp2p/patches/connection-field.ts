// libp2p copies and wraps a connection while it upgrades it, so state that is keyed by the raw connection cannot be
// found from the final one. Only their `timeline` is shared, and that through a proxy, which rules out a WeakMap.

interface AnyConnection {
  readonly timeline: object
}

interface ConnectionField<T> {
  get(connection: AnyConnection): T | undefined
  set(connection: AnyConnection, value: T): void
}

/** Creates a field that a connection keeps through every stage of its upgrade. */
export function connectionField<T>(name: string): ConnectionField<T> {
  const key = Symbol(name)
  return {
    get: ({ timeline }) => (timeline as Record<symbol, T>)[key],
    set: ({ timeline }, value) => void Object.assign(timeline, { [key]: value }),
  }
}
