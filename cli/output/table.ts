import type { Context } from '../context.ts'
import { block, cut, fitted, rejoined, unbroken, widthOf } from './fit.ts'
import type { Paint, Tint } from './paint.ts'
import { plain } from './text.ts'

export interface TableCell {
  readonly text: string
  readonly tint?: Tint
}

export interface TableColumn<T> {
  readonly head: string
  readonly cell: (row: T) => string | TableCell
  readonly align?: 'right'
  /** Marks a low-priority column. In a narrow terminal, it is the first to move to a detail line below the row. */
  readonly spare?: true
  /** Shown only with --wide. */
  readonly wide?: true
  /** Overrides MIN_WRAP_COLUMNS for a last column of short words, which stays readable at a smaller width. */
  readonly minWidth?: number
}

const GAP = '  '
/** The minimum width that the last column needs to wrap its text. With less room, the column moves below the row. */
const MIN_WRAP_COLUMNS = 32
const DETAIL_INDENT = ' '.repeat(6)
const EMPTY_CELL = '-'

/** Returns the maximum width of tables and lists. Undefined with --wide or in a pipe, where rows are not wrapped. */
const listWidth = ({ options, width }: Context): number | undefined => (options.wide === true ? undefined : width)

/** Formats a table for the terminal's width. With --wide, includes the extra columns and does not wrap rows. */
export function tableFor<T>(context: Context, columns: readonly TableColumn<T>[], rows: readonly T[]): string {
  const shown = columns.filter(({ wide }) => wide !== true || context.options.wide === true)
  return table(shown, rows, context.paint, listWidth(context))
}

/**
 * Formats aligned columns, two spaces apart. In a table wider than `width`, the last column's text is wrapped. If too
 * little room is left for that, the columns that do not fit are printed below each row, with their names. Without
 * `width`, every row is one line, for scripts.
 */
export function table<T>(columns: readonly TableColumn<T>[], rows: readonly T[], paint: Paint, width?: number): string {
  const cells = rows.map(row =>
    columns.map(column => {
      const made = column.cell(row)
      const cell = typeof made === 'string' ? { text: made } : made
      return { ...cell, text: plain(cell.text) || EMPTY_CELL }
    }),
  )
  const widths = columns.map((column, at) => Math.max(column.head.length, ...cells.map(row => widthOf(row[at]!.text))))
  const last = columns.length - 1
  const before = sum(widths.slice(0, last)) + GAP.length * last
  const all = columns.map((_, at) => at)
  const fits = width === undefined || before + widths[last]! <= width
  const breaks = !fits && width - before >= (columns[last]!.minWidth ?? MIN_WRAP_COLUMNS)
  const shown = fits || breaks ? all : fittingColumns(columns, widths, width)
  const room = breaks ? width : undefined

  const line = (row: readonly TableCell[]): string => {
    const placed = shown.map((at, place) => {
      const { text: whole, tint } = row[at]!
      const text = fits || breaks ? whole : cut(whole, widths[at]!)
      const tinted = tint === undefined ? text : paint(tint, text)
      const pad = ' '.repeat(Math.max(0, widths[at]! - widthOf(text)))
      if (columns[at]!.align === 'right') return pad + tinted
      return place === shown.length - 1 ? tinted : tinted + pad
    })
    return block(
      placed
        .slice(0, -1)
        .map(cell => cell + GAP)
        .join(''),
      placed.at(-1)!,
      room,
      'hard',
    )
  }
  const details = (row: readonly TableCell[]): string[] => {
    const hidden = byPriority(columns, all).filter(at => !shown.includes(at) && row[at]!.text !== EMPTY_CELL)
    // Keep each column name on the same line as the start of its value.
    const named = hidden.map(at => `${paint('dim', columns[at]!.head.toLowerCase())}${unbroken(' ')}${row[at]!.text}`)
    return packed(named, width! - DETAIL_INDENT.length).map(line =>
      rejoined(fitted(DETAIL_INDENT + line, width, 'hard')),
    )
  }
  const head = line(columns.map(column => ({ text: column.head, tint: 'bold' })))
  return [head, ...cells.flatMap(row => [line(row), ...details(row)])].join('\n')
}

/** Returns the indexes of the columns that fit in `width`. Always keeps the first, and tries `spare` columns last. */
function fittingColumns<T>(columns: readonly TableColumn<T>[], widths: number[], width: number): number[] {
  widths[0] = Math.min(widths[0]!, width)
  const found = [0]
  let room = width - widths[0]
  for (const at of byPriority(columns, columns.map((_, at) => at).slice(1))) {
    const need = widths[at]! + GAP.length
    if (need > room) continue
    room -= need
    found.push(at)
  }
  return found.sort((a, b) => a - b)
}

/** Packs items into lines of at most `room` columns. A wider item gets its own line. */
function packed(some: readonly string[], room: number): string[] {
  const lines: string[] = []
  for (const each of some) {
    const last = lines.at(-1)
    if (last !== undefined && widthOf(last + GAP + each) <= room) lines[lines.length - 1] = last + GAP + each
    else lines.push(each)
  }
  return lines
}

/** Orders column indexes so that low-priority (`spare`) columns come last. */
const byPriority = <T>(columns: readonly TableColumn<T>[], some: readonly number[]): number[] => [
  ...some.filter(at => columns[at]!.spare !== true),
  ...some.filter(at => columns[at]!.spare),
]

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0)

/** Formats `label value` lines. A value that is wider than the terminal wraps with a hanging indent. */
export function fields({ paint, width }: Context, rows: readonly (readonly [string, string])[]): string {
  const label = Math.max(...rows.map(([name]) => name.length))
  return rows
    .map(([name, value]) => block(`${paint('bold', name.padEnd(label))}  `, plain(value) || EMPTY_CELL, width))
    .join('\n')
}
