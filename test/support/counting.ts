/** An array that counts how often its items are read, so that a test can bound work without timing it. */
export function counting<T>(items: readonly T[]): { readonly items: T[]; reads(): number } {
  let reads = 0
  const proxy = new Proxy([...items], {
    get(target, key, receiver) {
      if (typeof key === 'string' && /^\d/.test(key)) reads += 1
      return Reflect.get(target, key, receiver)
    },
  })
  return { items: proxy, reads: () => reads }
}
