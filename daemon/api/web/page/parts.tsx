import type { ComponentChildren } from 'preact'
import type { RolloutPhase } from '../../../../protocol/index.ts'
import { CONDITION_WORDS, CONDITIONS, type Condition } from './fleet.ts'
import { isWebUrl, numberOf } from './format.ts'
import { HEALTH_STYLES, type LayerHealth, type Part } from './health.ts'
import type { RequestState } from './live.ts'
import { membersLink } from './route.ts'
import type { Counts } from './summary.ts'

// Small shared components. Anything that they show by colour is also shown by a word or a shape.

/** The status icon for a member's condition. Icons differ in shape as well as in colour. */
export function Mark({ condition }: { condition: Condition }) {
  return (
    <svg class={`mark ${condition}`} viewBox="0 0 10 10" aria-hidden="true">
      <path d={shapeAt(condition, 1, 1, 8)} />
    </svg>
  )
}

/** Returns the SVG path of a condition's status icon, fitted into a square of `size` at (x, y). */
export function shapeAt(condition: Condition, x: number, y: number, size: number): string {
  const half = size / 2
  switch (condition) {
    case 'failed':
    case 'failing': {
      const arm = size * 0.28
      const inner = half - arm
      // A cross.
      return `M${x + arm} ${y}l${inner} ${inner}l${inner} ${-inner}l${arm} ${arm}l${-inner} ${inner}l${inner} ${inner}l${-arm} ${arm}l${-inner} ${-inner}l${-inner} ${inner}l${-arm} ${-arm}l${inner} ${-inner}l${-inner} ${-inner}z`
    }
    case 'suspect':
      // A triangle.
      return `M${x + half} ${y}l${half} ${size}h${-size}z`
    case 'changing':
      // A diamond.
      return `M${x + half} ${y}l${half} ${half}l${-half} ${half}l${-half} ${-half}z`
    case 'away':
    case 'left': {
      const wall = size * 0.22
      const inner = size - 2 * wall
      // A hollow square.
      return `M${x} ${y}h${size}v${size}h${-size}zM${x + wall} ${y + wall}v${inner}h${inner}v${-inner}z`
    }
    default:
      return `M${x} ${y}h${size}v${size}h${-size}z`
  }
}

/** Shows the number of members in each condition, as links. Conditions with no members are omitted. */
export function Tally({ counts, filter = {} }: { counts: Counts; filter?: { zone?: string; group?: string } }) {
  return (
    <ul class="tally">
      {CONDITIONS.filter(condition => counts[condition] > 0).map(condition => (
        <li key={condition}>
          <a href={membersLink({ ...filter, condition })}>
            <Mark condition={condition} /> <b>{numberOf(counts[condition])}</b> {CONDITION_WORDS[condition]}
          </a>
        </li>
      ))}
    </ul>
  )
}

const PHASE_WORDS: Readonly<Record<RolloutPhase, string>> = {
  idle: 'none yet',
  canary: 'canary',
  rolling: 'rolling',
  soaking: 'soaking',
  paused: 'paused',
  reversing: 'being undone',
  done: 'done',
  'rolled-back': 'rolled back',
  aborted: 'aborted',
}

export function Phase({ phase }: { phase: RolloutPhase }) {
  return <span class={`phase ${phase}`}>{PHASE_WORDS[phase]}</span>
}

export const isUnderWay = (phase: RolloutPhase): boolean =>
  phase === 'canary' || phase === 'rolling' || phase === 'soaking' || phase === 'paused' || phase === 'reversing'

export function Swatch({ kind }: { kind: Part['kind'] }) {
  return <span class={`swatch ${kind}`} />
}

export function HealthWord({ health }: { health: LayerHealth }) {
  return (
    <span>
      <Swatch kind={HEALTH_STYLES[health].kind} /> {HEALTH_STYLES[health].word}
    </span>
  )
}

/** The legend of a stacked bar: each segment's colour, count and label. */
export function Legend({ parts }: { parts: readonly Part[] }) {
  return (
    <ul class="legend">
      {parts.map(({ kind, count, word }) => (
        <li key={word}>
          <Swatch kind={kind} /> <b>{numberOf(count)}</b> {word}
        </li>
      ))}
    </ul>
  )
}

/** A bar of the hosts that run an image, split by health. Every state except healthy is also listed as text. */
export function HealthBar({ parts, label }: { parts: readonly Part[]; label: string }) {
  const notable = parts.filter(({ kind }) => kind !== 'ok' && kind !== 'rest')
  return (
    <>
      <Bar label={label} parts={parts} />
      {notable.length > 0 && (
        <small class={notable.some(({ kind }) => kind === 'bad') ? 'problem' : 'quiet'} aria-hidden="true">
          {notable.map(({ count, word }) => `${numberOf(count)} ${word}`).join(', ')}
        </small>
      )}
    </>
  )
}

/** A stacked bar with an equivalent text label. */
export function Bar({ parts, label }: { parts: readonly Part[]; label: string }) {
  const shown = parts.filter(({ count }) => count > 0)
  const words = shown.map(({ count, word }) => `${count} ${word}`).join(', ')
  return (
    <div class="bar" role="img" aria-label={`${label}: ${words || 'nothing'}`}>
      {shown.map(({ kind, count, word }) => (
        <span key={word} class={kind} style={{ flexGrow: count }} title={`${count} ${word}`} />
      ))}
    </div>
  )
}

/** A progress bar for a value from 0 to 1. */
export function Progress({ part, label }: { part: number; label: string }) {
  const value = Math.floor(part * 100)
  return (
    <div
      class="progress"
      role="progressbar"
      aria-valuemin={0}
      aria-valuemax={100}
      aria-valuenow={value}
      aria-label={label}
    >
      <span style={{ width: `${value}%` }} />
    </div>
  )
}

/** An app's URL, which is a link only if it is a web address. */
export function Url({ url }: { url: string }) {
  if (!isWebUrl(url)) return <span class="payload">{url}</span>
  return (
    <a class="payload" href={url} target="_blank" rel="noreferrer">
      {url}
    </a>
  )
}

/** A part of the page under a heading. */
export function Section({
  title,
  aside,
  children,
}: {
  title: string
  aside?: ComponentChildren
  children: ComponentChildren
}) {
  return (
    <section>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  )
}

interface TableProps {
  /** The heading of each column, with a CSS class where it needs one. */
  readonly columns: readonly (string | { readonly name: string; readonly class: string })[]
  /** Whether a row's cells are stacked on narrow screens. */
  readonly stacked?: boolean
  readonly children: ComponentChildren
}

/** A table with a row of headings. Its children are the other rows. */
export function Table({ columns, stacked = false, children }: TableProps) {
  const headings = columns.map(column => (typeof column === 'string' ? { name: column, class: undefined } : column))
  return (
    <table class={stacked ? 'plain stacked' : 'plain'}>
      <thead>
        <tr>
          {headings.map(heading => (
            <th key={heading.name} scope="col" class={heading.class}>
              {heading.name}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  )
}

/** Renders a response, or its loading or error state. */
export function Answered<T>({
  answer,
  children,
}: {
  answer: RequestState<T>
  children: (value: T) => ComponentChildren
}) {
  if (answer.state === 'asking') return <p class="quiet">Loading …</p>
  if (answer.state === 'refused') return <p class="problem">{answer.reason}</p>
  return <>{children(answer.value)}</>
}

/** A drop-down filter. Its first option, "all", has the empty value. */
export function Choice(props: {
  label: string
  value: string
  options: readonly (readonly [value: string, word: string])[]
  onChange: (value: string) => void
}) {
  return (
    <label>
      {props.label}
      <select value={props.value} onChange={event => props.onChange(event.currentTarget.value)}>
        <option value="">all</option>
        {props.options.map(([value, word]) => (
          <option key={value} value={value}>
            {word}
          </option>
        ))}
      </select>
    </label>
  )
}

export function SearchField(props: { placeholder: string; value: string; onInput: (text: string) => void }) {
  return (
    <label>
      Find
      <input
        type="search"
        placeholder={props.placeholder}
        value={props.value}
        onInput={event => props.onInput(event.currentTarget.value)}
      />
    </label>
  )
}
