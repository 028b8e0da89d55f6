// Finds the secrets that a deploy file uses.
import { LIMITS, settings, splitSecretName } from '../../../protocol/index.ts'
import type { Interpolated } from './interpolate.ts'

const { isRecord } = settings

/** Lists the secrets that an unvalidated file uses as variables, in references, as files or for its offsite repository. */
export function secretsUsedBy({ value, secretsInEnv, secretsElsewhere }: Interpolated): string[] {
  const run = isRecord(value) && isRecord(value.run) ? value.run : {}
  const listOf = (given: unknown): unknown[] => (Array.isArray(given) ? given : [])
  const asFiles = listOf(run.files).map(entry => (isRecord(entry) ? entry.secret : undefined))
  const { offsite } = settings.dataSchema.safeParse(isRecord(value) && value.data).data ?? {}
  const ofOffsite = offsite === undefined ? [] : Object.values(settings.offsiteSecretsOf(offsite))
  const names = new Set([...listOf(run.secrets), ...secretsInEnv, ...secretsElsewhere, ...asFiles, ...ofOffsite])
  return [...names].filter(name => typeof name === 'string')
}

export function secretsProblem(names: readonly string[]): string | undefined {
  if (names.length > LIMITS.releaseSecrets)
    return `the app uses ${names.length} secrets, but a release may have at most ${LIMITS.releaseSecrets}`
  const reserved = names.find(name => splitSecretName(name).stack !== undefined)
  return (
    reserved && `the name ${reserved} is reserved; an app with a stack gets that stack's secrets by their own names`
  )
}
