import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { SlotName } from '../../../../rollout/index.ts'
import { type Partitions, SLOTS } from './boot-loader.ts'
import { optionOf, wordsOf } from './kernel-options.ts'
import { deviceOf } from './partitions.ts'

// Handles the file format of type 1 entries in the Boot Loader Specification. loader.conf uses the same format.

export type Lines = readonly (readonly [key: string, value: string])[]

export interface BootEntry {
  readonly file: string
  readonly lines: Lines
  /** The slot that the entry boots, if any. */
  readonly slot: SlotName | undefined
}

export const parseLines = (text: string): Lines =>
  text.split('\n').flatMap(line => {
    const [, key, value = ''] = /^([a-z][\w-]*)\s+(.*)$/.exec(line.trim()) ?? []
    return key === undefined ? [] : [[key, value] as const]
  })

export const formatLines = (lines: Lines): string => lines.map(([key, value]) => `${key} ${value}\n`).join('')

export const valuesOf = (lines: Lines, wanted: string): string[] =>
  lines.flatMap(([key, value]) => (key === wanted ? [value] : []))

export const optionsOf = (lines: Lines): string[] => wordsOf(valuesOf(lines, 'options').join(' '))

export async function slotOfRoot(options: readonly string[], partitions: Partitions): Promise<SlotName | undefined> {
  const device = await deviceOf(optionOf(options, 'root') ?? '').catch(() => undefined)
  return SLOTS.find(slot => partitions[slot].device === device)
}

export async function readEntries(directory: string, partitions: Partitions): Promise<BootEntry[]> {
  const files = (await readdir(directory)).filter(file => /^[^.].*\.conf$/i.test(file)).sort()
  return Promise.all(
    files.map(async file => {
      const lines = parseLines(await readFile(join(directory, file), 'utf8'))
      return { file, lines, slot: await slotOfRoot(optionsOf(lines), partitions) }
    }),
  )
}
