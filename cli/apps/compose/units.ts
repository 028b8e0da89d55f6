// Compose's lengths of time, sizes and file modes.
import { formatDuration } from '../../../protocol/input/duration.ts'
import type { Field } from './field.ts'

const UNIT_MS: Readonly<Record<string, number>> = {
  ...{ ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1 },
  ...{ s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 },
}
const TIME_PART = /(\d{1,15}(?:\.\d{0,15})?|\.\d{1,15})(ns|us|µs|ms|s|m|h|d|w)/gy
const LEAST_MS = 10
const MOST_MS = 86_400_000

export function millisecondsOf(field: Field): number {
  const text = field.text()
  const parts = [...text.matchAll(TIME_PART)]
  if (text !== '0' && (text === '' || parts.map(([part]) => part).join('') !== text))
    throw field.mistake('expected a length of time, such as 10s or 1m30s')
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * UNIT_MS[unit!]!, 0)
}

/** Formats a time within the range that the settings allow. */
export const durationText = (ms: number): string =>
  formatDuration(Math.min(MOST_MS, Math.max(LEAST_MS, Math.round(ms))))

/** Compose reads both `512m` and `512mb` as 512 MiB. Returns undefined for 0 and -1, which mean no limit. */
export function sizeOf(field: Field): string | undefined {
  const text = field.text()
  const [, count, unit = ''] = /^(\d{1,16}(?:\.\d{1,16})?(?:e\+\d\d)?) ?(?:([kmgt])i?)?b?$/i.exec(text) ?? []
  if (text === '-1' || Number(count) === 0) return undefined
  if (count === undefined) throw field.mistake('expected a size, such as 512M')
  if (/^\d+$/.test(count)) return count + unit.toUpperCase()
  return `${Math.floor(Number(count) * 1024 ** (unit === '' ? 0 : 'kmgt'.indexOf(unit.toLowerCase()) + 1))}`
}

/** Returns permissions in octal. Text is octal, and so is a number with a leading zero. */
export function modeOf(field: Field): string {
  const text = field.text()
  const mode =
    field.node.literal === undefined
      ? /^(0o)?[0-7]+$/.test(text)
        ? Number(`0o${text.replace('0o', '')}`)
        : -1
      : Number(text)
  if (!Number.isInteger(mode) || mode < 0 || mode > 0o7777) throw field.mistake('expected permissions, such as 0440')
  return mode.toString(8).padStart(4, '0')
}
