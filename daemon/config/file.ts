import { readFileSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import type { Document, LineCounter, Node, Pair } from 'yaml'
import { FleetError } from '../../protocol/index.ts'
import type { ConfigSource } from './source.ts'

/** Reads settings from a YAML file. Throws `bad-input` with file and line if it is not a YAML mapping. */
export async function fromFile(path: string): Promise<ConfigSource> {
  // Loaded lazily, so that a daemon without a configuration file starts faster.
  const { isMap, isPair, isScalar, LineCounter, parseDocument, visit } = await import('yaml')
  const lines = new LineCounter()
  const document = parseDocument(read(path), { lineCounter: lines, prettyErrors: false })
  const problem = document.errors[0]
  if (problem !== undefined)
    throw new FleetError('bad-input', `${path}:${lineAt(lines, problem.pos[0])}: ${problem.message}`)
  visit(document, {
    Alias(_, alias) {
      if (alias.resolve(document) === undefined)
        throw new FleetError(
          'bad-input',
          `${path}:${lineAt(lines, alias.range?.[0] ?? 0)}: unknown alias *${alias.source}: there is no anchor &${alias.source} above it`,
        )
    },
  })
  const { contents } = document
  if (contents === null) return { values: {}, where: () => path, named: false }
  if (!isMap(contents)) throw new FleetError('bad-input', `${path}:1: expected settings as "key: value"`)

  const pairOf = (node: unknown, key: PropertyKey): Pair | undefined =>
    isMap(node)
      ? node.items.find(item => isPair(item) && isScalar(item.key) && String(item.key.value) === String(key))
      : undefined

  return {
    values: valuesOf(path, document),
    named: false,
    where(steps, key) {
      const all = key === undefined ? steps : [...steps, key]
      // Use the line of the deepest node on the path that exists, so a missing key is reported at its parent.
      let at: unknown = contents
      let offset = 0
      for (const step of all) {
        const pair = pairOf(at, step)
        const next = pair?.value ?? (at as { get?: (key: unknown, keep: boolean) => unknown })?.get?.(step, true)
        offset = (pair?.key as Node | undefined)?.range?.[0] ?? (next as Node | undefined)?.range?.[0] ?? offset
        at = next
      }
      return `${path}:${lineAt(lines, offset)}`
    },
  }
}

function read(path: string): string {
  try {
    return readFileSync(isAbsolute(path) ? path : join(process.cwd(), path), 'utf8')
  } catch (error) {
    throw new FleetError('bad-input', `cannot read the configuration ${path}: ${(error as Error).message}`, {
      cause: error,
    })
  }
}

function valuesOf(path: string, document: Document): Record<string, unknown> {
  try {
    return document.toJS({ maxAliasCount: 100 }) as Record<string, unknown>
  } catch (error) {
    throw new FleetError('bad-input', `${path}: ${(error as Error).message}`, { cause: error })
  }
}

// An empty document reports line 0.
const lineAt = (lines: LineCounter, offset: number): number => Math.max(1, lines.linePos(offset).line)
