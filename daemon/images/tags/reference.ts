import type { Digest } from '../../../protocol/index.ts'
import type { Pushes } from './pushes.ts'

/** The image that was pushed to the fleet's registry as `repository:tag`. */
export function imageTagged(pushes: Pushes, reference: string): Digest | undefined {
  const [, repository, tag] = /^(.+):([^:/]+)$/.exec(reference) ?? []
  return repository === undefined ? undefined : pushes.resolve(repository, tag!)?.body.pushed.image
}
