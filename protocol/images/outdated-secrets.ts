// A release pins a version of each of its secrets. This finds those that a deploy of the same file would replace.
import type { Digest } from '../identity/ids.ts'
import { INGRESS_SECRET } from '../settings/domains.ts'
import { splitSecretName, storedSecretName } from '../statements/secret.ts'
import { type Release, secretsOf } from './release.ts'

export interface OutdatedSecret {
  /** The stored name that the release has. */
  readonly pinned: string
  /** The stored name of the newer value. It differs if the app's stack has since got a secret that hides the group's. */
  readonly name: string
  readonly version: Digest
}

/** `newest` has the current version of each secret of the group, by its stored name. */
export function outdatedSecrets(release: Release, newest: ReadonlyMap<string, Digest>): OutdatedSecret[] {
  const { stack } = release.run
  return Object.entries(secretsOf(release)).flatMap(([pinned, held]) => {
    const mayBeHidden = typeof stack === 'string' && pinned !== INGRESS_SECRET
    const ofStack = mayBeHidden ? storedSecretName(splitSecretName(pinned).name, stack) : pinned
    const name = newest.has(ofStack) ? ofStack : pinned
    const version = newest.get(name) ?? held
    return version === held ? [] : { pinned, name, version }
  })
}

export function withNewSecrets(release: Release, outdated: readonly OutdatedSecret[]): Release {
  const renewed = (versions: unknown): Record<string, Digest> =>
    Object.fromEntries(
      Object.entries(versions as Record<string, Digest>).map(([stored, held]) => {
        const newer = outdated.find(({ pinned }) => pinned === stored)
        return [newer?.name ?? stored, newer?.version ?? held]
      }),
    )
  const { run } = release
  // An older fleetd would make a variable of a stack's secret under its stored name. This key makes it refuse instead.
  const isRenamed = outdated.some(({ pinned, name }) => pinned !== name)
  return {
    ...release,
    secrets: renewed(release.secrets),
    run: {
      ...(isRenamed && { secretVariables: Object.keys(secretsOf(release)).map(name => splitSecretName(name).name) }),
      ...run,
      ...(run.moreSecrets !== undefined && { moreSecrets: renewed(run.moreSecrets) }),
    },
  }
}
