import type { RolloutHost } from '../../../../../protocol/index.ts'
import { STAGE_LABELS } from '../../../../../protocol/rollouts/diagnosis.ts'
import { ageOf, numberOf, printable } from '../format.ts'
import { HEALTH_STYLES, isUnhealthy, type LayerHealth, type Part } from '../health.ts'
import { useNow } from '../live.ts'
import { Section, Swatch } from '../parts.tsx'
import { memberLink } from '../route.ts'

/** The maximum number of hosts listed. It matches the number of hosts that the daemon asks for their rollout stage. */
const SHOWN = 32

interface Stage extends Omit<Part, 'count'> {
  readonly detail: string
}

interface Props {
  readonly hosts: readonly RolloutHost[]
  /** The current health of each member that runs the rollout's image, by node id. */
  readonly healths: ReadonlyMap<string, LayerHealth>
  readonly isOver: boolean
  readonly isUndone: boolean
}

function stageOf(host: RolloutHost, { healths, isOver, isUndone }: Props, now: number): Stage {
  const step = host.steps.at(-1)
  const health = healths.get(host.node)
  if (host.outcome === 'failed' || host.failure !== null)
    return { kind: 'bad', word: 'failed', detail: host.failure?.reason ?? '' }
  if (host.passedOver === true)
    return { kind: 'unsure', word: 'passed over', detail: 'the host left the fleet or stayed down' }
  if (host.outcome === 'written-off') return { kind: 'unsure', word: 'written off', detail: '' }
  if (health !== undefined && host.outcome === 'ok' && isUnhealthy(health))
    return { ...HEALTH_STYLES[health], detail: 'the host passed its checks during the rollout, but is unhealthy now' }
  if (isUndone) {
    if (health !== undefined) return { kind: 'busy', word: isOver ? 'still on it' : STAGE_LABELS.reverting, detail: '' }
    const wasOnIt = host.outcome === 'ok' || host.steps.some(({ stage }) => stage === 'starting')
    return { kind: 'rest', word: wasOnIt ? 'rolled back' : 'not replaced', detail: '' }
  }
  if (host.outcome === 'ok') return { kind: 'ok', word: 'done', detail: '' }
  if (isOver) return { kind: 'rest', word: 'not replaced', detail: '' }
  if (step === undefined) return { kind: 'rest', word: 'pending', detail: host.problem ?? '' }
  const word = STAGE_LABELS[step.stage]
  if (host.problem !== null) return { kind: 'bad', word, detail: host.problem }
  const age = now - step.at >= 1_000 && `for ${ageOf(now - step.at)}`
  return {
    kind: step.stage === 'waiting' ? 'rest' : 'busy',
    word,
    detail: [age, step.reason].filter(Boolean).join(' · '),
  }
}

const ORDER: readonly Part['kind'][] = ['bad', 'busy', 'unsure', 'rest', 'ok']

/** Lists each host's rollout stage, with the last output lines of programs that failed. */
export function RolloutHosts(props: Props) {
  const now = useNow()
  if (props.hosts.length === 0) return null
  const rows = props.hosts
    .map(host => ({ ...host, ...stageOf(host, props, now) }))
    .sort((a, b) => ORDER.indexOf(a.kind) - ORDER.indexOf(b.kind))
  return (
    <Section title="Hosts">
      <ul class="hosts">
        {rows.slice(0, SHOWN).map(({ node, name, kind, word, detail, failure }) => (
          <li key={node}>
            <a href={memberLink(node)}>{name}</a>
            <span>
              <Swatch kind={kind} /> {word}
            </span>
            <span class="detail">{detail}</span>
            {failure !== null && (
              <pre class="output">
                {failure.output === '' ? <span class="quiet">It wrote nothing.</span> : printable(failure.output)}
              </pre>
            )}
          </li>
        ))}
        {rows.length > SHOWN && <li class="quiet">and {numberOf(rows.length - SHOWN)} more</li>}
      </ul>
    </Section>
  )
}
