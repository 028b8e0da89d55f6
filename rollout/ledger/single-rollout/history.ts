import type { Millis, Plan, Statement } from '../../../protocol/index.ts'
import { countSettled } from '../rules/stages.ts'
import type { HistoryEntry } from '../state/value.ts'
import { type Generation, MAX_HISTORY, MAX_OLDER, type SingleRolloutValue } from './value.ts'

/** The maximum length of a finished generation's reason in the history, in characters. */
const MAX_REASON = 200

/** The history after `plan` starts: closes the previous generation's entry and appends a new one. */
export function appendHistory(
  value: SingleRolloutValue,
  plan: Statement<Plan>,
  now: Millis,
): Pick<SingleRolloutValue, 'history' | 'older'> {
  const { generation, layer, image, version } = plan.body
  const before = value.history.map(past => (past.end === null ? { ...past, end: endOf(value) } : past))
  const next: HistoryEntry<string> = { generation, plan: plan.id, layer, image, version, since: now, end: null }
  const history = [...before, next].slice(-MAX_HISTORY)
  const older = decisive(value).filter(past => past.generation < history[0]!.generation)
  return older.length === 0 && value.older === undefined ? { history } : { history, older: older.slice(-MAX_OLDER) }
}

/** Every generation that the value remembers, oldest first. */
export const generationsOf = ({ older = [], history, phase }: SingleRolloutValue): Generation[] => [
  ...older,
  ...history.map(({ generation, plan, layer, image, end }) => ({
    generation,
    plan,
    layer,
    image,
    phase: end?.phase ?? phase,
  })),
]

/**
 * Selects the rollouts that determine which image each layer should run: the layer's latest rollout, and the first and
 * last successful rollouts of its target image. Successful rollouts in between only repeat that image.
 */
function decisive(value: SingleRolloutValue): Generation[] {
  const all = generationsOf(value)
  const kept = Object.entries(value.targets).flatMap(([layer, target]) => {
    const own = all.filter(past => past.layer === layer)
    const done = own.filter(({ phase }) => phase === 'done')
    const repeats = done.slice(done.findLastIndex(({ image }) => image !== target) + 1)
    return [repeats[0], repeats.at(-1), own.at(-1)]
  })
  return all.filter(past => kept.includes(past))
}

/** Summarizes the latest generation for its history entry. */
function endOf(value: SingleRolloutValue): NonNullable<HistoryEntry<string>['end']> {
  const { ok, failed } = countSettled(value)
  return { phase: value.phase, reason: value.reason.slice(0, MAX_REASON), ok, failed, at: value.progressAt }
}
