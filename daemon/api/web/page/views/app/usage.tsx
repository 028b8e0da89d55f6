import type { AppUsage, UsagePoint, UsageView } from '../../../../../../protocol/index.ts'
import { bytesOf, coresOf, numberOf, plural } from '../../format.ts'
import type { RequestState } from '../../live.ts'
import { Answered, Section } from '../../parts.tsx'
import { ceilingOf, PLOT, type Point, pathOf } from '../../plot.ts'

/** How many colours page.css has for lines. With more hosts than that, all lines have the first. */
const COLOURS = 6
const MIB = 1024 * 1024

interface Measure {
  readonly title: string
  readonly field: Exclude<keyof UsagePoint, 'at'>
  /** The lowest top of the axis, so that noise does not look like load. */
  readonly least: number
  readonly format: (value: number) => string
  /** The value now. Undefined for a count, whose points are summed instead. */
  readonly current?: (used: AppUsage) => number | undefined
}

const MEASURES: readonly Measure[] = [
  { title: 'Processor', field: 'cpuCores', least: 0.1, format: coresOf, current: used => used.cpuCores },
  { title: 'Memory', field: 'memoryBytes', least: 4 * MIB, format: bytesOf, current: used => used.memoryBytes },
  { title: 'Data', field: 'dataBytes', least: MIB, format: bytesOf, current: used => used.data?.bytes },
  { title: 'Restarts', field: 'restarts', least: 4, format: numberOf },
]

const MISSING = { down: 'down', silent: 'not answering', 'too-old': 'running an older fleetd' }

/** Plots of an app's last hour, with a line for each host. */
export function Usage({ answer }: { answer: RequestState<UsageView> }) {
  const isTooOld = answer.state === 'refused' && answer.code === 'not-found'
  return (
    <Section title="The last hour">
      {isTooOld ? (
        <p class="quiet">This daemon is too old to measure apps.</p>
      ) : (
        <Answered answer={answer}>{usage => <Plots usage={usage} />}</Answered>
      )}
    </Section>
  )
}

type Host = { readonly name: string; readonly used: AppUsage; readonly colour: string }

function Plots({ usage: { hosts: all, missing, omitted } }: { usage: UsageView }) {
  const hosts = all.flatMap(({ name, apps: [used] }, at): Host[] =>
    used === undefined ? [] : [{ name, used, colour: `line-${all.length > COLOURS ? 0 : at}` }],
  )
  const absent = [...Map.groupBy(missing, ({ why }) => why)].map(
    ([why, some]) => `${some.length === 1 ? some[0]!.name : plural(some.length, 'host')} (${MISSING[why]})`,
  )
  if (omitted > 0) absent.push(plural(omitted, 'further host'))
  return (
    <>
      {hosts.length === 0 && <p class="quiet">No host has measured it.</p>}
      {hosts.length > 0 && (
        <div class="plots">
          {MEASURES.map(measure => (
            <Plot key={measure.title} measure={measure} hosts={hosts} />
          ))}
        </div>
      )}
      <ul class="legend">
        {all.length > 1 &&
          all.length <= COLOURS &&
          hosts.map(({ name, colour }) => (
            <li key={name}>
              <span class={`stroke ${colour}`} /> {name}
            </li>
          ))}
        {hosts.some(({ used }) => (used.history?.length ?? 0) < 5) && (
          <li class="quiet">A point is added each minute.</li>
        )}
        {absent.length > 0 && <li class="quiet">Not shown: {absent.join(', ')}.</li>}
      </ul>
    </>
  )
}

function Plot({ measure: { title, field, least, format, current }, hosts }: { measure: Measure; hosts: Host[] }) {
  // The browser's clock may differ from the hosts', so the axis ends within a minute of their newest point.
  const newest = Math.max(0, ...hosts.map(({ used }) => used.history?.at(-1)?.at ?? 0))
  const now = Math.min(Math.max(Date.now(), newest), newest + 60_000)
  const lines = hosts.map(({ used }) =>
    [...(used.history ?? []).map(point => [point.at, point[field]]), [now, current?.(used)]].filter(
      (point): point is [...Point] => point[1] != null,
    ),
  )
  const ceiling = ceilingOf(lines, least)
  const values = current === undefined ? lines.flat().map(([, value]) => value) : hosts.map(({ used }) => current(used))
  const total = format(values.reduce<number>((sum, value) => sum + (value ?? 0), 0))
  const peak = format(Math.max(0, ...lines.flat().map(([, value]) => value)))
  return (
    <figure class="card">
      <figcaption>
        {title} <b>{total}</b>
      </figcaption>
      <small class="between quiet">
        <span>{format(ceiling)}</span>
        {hosts.length > 1 && <span>{hosts.length} hosts</span>}
      </small>
      <svg
        viewBox={`0 0 ${PLOT.width} ${PLOT.height}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${title} in the last hour: at most ${peak} on one host`}
      >
        {hosts.map(({ name, colour }, at) => (
          <path key={name} class={colour} d={pathOf(lines[at]!, now, ceiling)}>
            <title>{name}</title>
          </path>
        ))}
      </svg>
      <small class="between quiet">
        <span>1 h ago</span>
        <span>now</span>
      </small>
    </figure>
  )
}
