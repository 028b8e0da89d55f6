/**
 * Sets an entry as the most recently used one, and evicts the least recently used if the map then has more than `most`.
 * Returns `value`.
 */
export function setRecent<K, V>(map: Map<K, V>, key: K, value: V, most: number): V {
  // A Map iterates in insertion order, so reinserting the key moves it to the end.
  map.delete(key)
  map.set(key, value)
  if (map.size > most) map.delete(map.keys().next().value!)
  return value
}
