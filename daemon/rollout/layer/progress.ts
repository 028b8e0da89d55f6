import {
  type Digest,
  describeMissing,
  type HostProgress,
  type HostStage,
  type LayerState,
  MAX_OUTPUT,
  MAX_STEPS,
  type Millis,
  type MissingImage,
} from '../../../protocol/index.ts'
import type { Driver } from '../../host/drivers/index.ts'

const STAGES: Partial<Record<LayerState, HostStage>> = {
  fetching: 'fetching',
  staged: 'waiting',
  waiting: 'waiting',
  draining: 'draining',
  starting: 'starting',
  verifying: 'checking',
  reverting: 'reverting',
}

const MAX_REASON = 1024
const OUTPUT_LINES = 20

/** Records what a layer has done for one plan, for clients that follow the rollout. */
export interface LayerProgress {
  /** Clears the recorded progress. Call when a new plan begins. */
  reset(): void
  entered(state: LayerState, reason: string): void
  unpacking(): void
  /** Records how much of an operating system image is written. Clients see it in the text of the `unpacking` step. */
  written(fraction: number): void
  /** Records why the host cannot fetch or unpack the image, or finish the update. Undefined clears the problem. */
  blocked(problem: string | undefined): void
  /** Records the first time that the new program exits, with its last lines of output. */
  exited(reason: string): Promise<void>
  /** Records the first failure, with the last lines that `image` wrote. */
  failed(reason: string, image: Digest | undefined): Promise<void>
  /**
   * Returns the recorded progress. `missing` describes an image that no live member has in full. If set, it is reported
   * instead of any other problem.
   */
  report(missing: MissingImage | undefined): HostProgress
}

/** `onTrial` returns the new image that the layer is updating to. That is none while it returns to an earlier image. */
export function createLayerProgress(
  driver: Pick<Driver, 'output'>,
  now: () => Millis,
  onTrial: () => Digest | undefined,
): LayerProgress {
  let progress: HostProgress = { steps: [], problem: null, failure: null }

  async function withOutput(reason: string, image: Digest | undefined): Promise<{ reason: string; output: string }> {
    const all = image === undefined ? '' : await driver.output(MAX_OUTPUT, image).catch(() => '')
    const lines = all.trimEnd().split('\n').slice(-OUTPUT_LINES).join('\n').slice(-MAX_OUTPUT)
    return { reason: reason.slice(0, MAX_REASON), output: lines }
  }

  function step(stage: HostStage, reason: string): void {
    const last = progress.steps.at(-1)
    const next = { stage, reason: reason.slice(0, MAX_REASON), at: now(), seq: (last?.seq ?? 0) + 1 }
    const steps =
      last?.stage === stage
        ? [...progress.steps.slice(0, -1), { ...last, reason: next.reason }]
        : [...progress.steps, next]
    progress = { ...progress, steps: steps.slice(-MAX_STEPS) }
  }

  return {
    reset() {
      progress = { steps: [], problem: null, failure: null }
    },
    entered(state, reason) {
      const stage = STAGES[state]
      if (stage !== undefined) step(stage, reason)
      else if (state === 'running' || state === 'empty') progress = { ...progress, problem: null }
    },
    unpacking: () => step('unpacking', ''),
    written(fraction) {
      if (progress.steps.at(-1)?.stage !== 'unpacking') return
      step(
        'unpacking',
        fraction < 1 ? `writing the partition, ${Math.floor(fraction * 100)}%` : 'verifying the partition',
      )
    },
    blocked(problem) {
      progress = { ...progress, problem: problem?.slice(0, MAX_REASON) ?? null }
    },
    async exited(reason) {
      const image = onTrial()
      if (image === undefined || progress.firstExit !== undefined) return
      const firstExit = await withOutput(reason, image)
      progress = { firstExit, ...progress }
    },
    async failed(reason, image) {
      if (progress.failure !== null) return
      const failure = await withOutput(reason, image)
      progress = { ...progress, failure }
    },
    report: missing =>
      missing === undefined ? progress : { ...progress, problem: describeMissing(missing).text.slice(0, MAX_REASON) },
  }
}
