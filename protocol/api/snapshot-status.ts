import { span } from '../input/duration.ts'
import type { SnapshotStatus } from '../statements/member.ts'

const PROBLEMS: Readonly<Record<string, string>> = {
  overdue: 'the next snapshot is overdue',
  'too-few-copies': 'too few hosts have a copy',
  'offsite-behind': 'the offsite repository is behind',
}

export const ageText = (at: number, now: number): string => (now - at < 1_000 ? '0s' : span(now - at))

export const copiesText = (count: number): string => `${count === 0 ? 'no' : count} ${count === 1 ? 'copy' : 'copies'}`

/** Such as "newest snapshot 12m old, 2 copies". */
export function describeSnapshots({ at, copies, problem }: SnapshotStatus, now: number): string {
  const newest = at === null ? 'no snapshot yet' : `newest snapshot ${ageText(at, now)} old, ${copiesText(copies)}`
  return problem === undefined ? newest : `${newest}; ${PROBLEMS[problem] ?? problem}`
}
