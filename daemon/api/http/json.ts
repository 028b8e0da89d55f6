import { mapInTurns } from '../../base/turns.ts'

/** How many items of a long list are serialized at once. */
const SLICE = 128
/** How deep a response is searched for long lists. The deepest are host lists, as in `{ apps: [{ hosts: [] }] }`. */
const MAX_DEPTH = 4

const isPlain = (value: unknown): value is object =>
  Array.isArray(value) ||
  (typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype)

/** Whether a value holds a list that is too long to serialize in one turn of the event loop. */
export function hasLongList(value: unknown, depth = MAX_DEPTH): boolean {
  if (depth === 0 || !isPlain(value)) return false
  if (Array.isArray(value) && value.length > SLICE) return true
  return Object.values(value).some(each => hasLongList(each, depth - 1))
}

/** Serializes like `JSON.stringify`, over several turns of the event loop. The value must not change meanwhile. */
export async function jsonInTurns(value: unknown): Promise<Buffer> {
  return Buffer.concat(await mapInTurns(piecesOf(value, MAX_DEPTH), piece => Buffer.from(piece)))
}

function* piecesOf(value: unknown, depth: number): Generator<string> {
  if (!hasLongList(value, depth)) yield JSON.stringify(value) ?? 'null'
  else if (Array.isArray(value)) yield* listPieces(value, depth)
  else yield* objectPieces(value as object, depth)
}

function* listPieces(list: readonly unknown[], depth: number): Generator<string> {
  const isLong = list.length > SLICE
  for (let at = 0; at < list.length; at += isLong ? SLICE : 1) {
    yield at === 0 ? '[' : ','
    if (isLong) yield JSON.stringify(list.slice(at, at + SLICE)).slice(1, -1)
    else yield* piecesOf(list[at], depth - 1)
  }
  yield ']'
}

function* objectPieces(object: object, depth: number): Generator<string> {
  const fields = Object.entries(object).filter(([, value]) => value !== undefined)
  for (const [at, [key, value]] of fields.entries()) {
    yield `${at === 0 ? '{' : ','}${JSON.stringify(key)}:`
    yield* piecesOf(value, depth - 1)
  }
  yield '}'
}
