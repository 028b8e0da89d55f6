import type { GroupVoters, RolloutStatusView } from '../../../../protocol/index.ts'
import { distinctLosses, obstaclesOf, quorumLoss, quorumRemedy } from '../../../../protocol/rollouts/diagnosis.ts'
import { useAnswer } from './live.ts'

/**
 * The poll interval and request timeout for voter status. If voters are unresponsive, the daemon can take this long to
 * answer.
 */
const VOTERS_POLL_MS = 10_000

/** Renders a banner for each lost quorum, above every view, since other problems cannot be fixed without a quorum. */
export function LostQuorums() {
  const answer = useAnswer<{ groups: GroupVoters[] }>('v1/voters?lost=true', VOTERS_POLL_MS)
  if (answer.state !== 'answered') return null
  return (
    <>
      {distinctLosses(answer.value.groups).map(lost => {
        if (lost.offline === true)
          return (
            <p key={lost.group} class="why payload" role="status">
              {quorumLoss(lost)}.
            </p>
          )
        const { advice, command } = quorumRemedy(lost)
        return (
          <p key={lost.group} class="why payload" role="alert">
            <span class="problem">{quorumLoss(lost)}.</span> {advice} <code>{command}</code>
          </p>
        )
      })}
    </>
  )
}

export function Obstacles({ rollout }: { rollout: Pick<RolloutStatusView, 'reason' | 'blocked' | 'remedy'> }) {
  const text = obstaclesOf(rollout)
  return text === '' ? null : <p class="problem payload">{text}</p>
}
