import { FleetError } from '../../../protocol/index.ts'

const PLAN_FLAG =
  /--(strategy|coordination|canary|waves|soak|analysis|deadline|min-healthy|max-unavailable|max-per-zone)\b/g

const keyOf = (flag: string): string => flag.replaceAll(/-(\w)/g, (_, letter: string) => letter.toUpperCase())

/** Rethrows a plan error with each `rollout start` flag replaced by the matching key of the deploy file. */
export function throwWithRolloutKeys(error: unknown): never {
  if (!(error instanceof FleetError)) throw error
  const message = error.message.replaceAll(PLAN_FLAG, (_, flag: string) => `rollout.${keyOf(flag)}`)
  throw message === error.message ? error : new FleetError(error.code, message, { cause: error, detail: error.detail })
}
