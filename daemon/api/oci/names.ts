import { fields } from '../../../protocol/index.ts'
import { isOciDigest } from './digests.ts'
import { OciError } from './errors.ts'

/** The resource that a request path names. */
export type OciResource =
  | { readonly type: 'base' }
  | { readonly type: 'catalog' }
  | { readonly type: 'manifest'; readonly repository: string; readonly reference: string }
  | { readonly type: 'blob'; readonly repository: string; readonly digest: string }
  | { readonly type: 'uploads'; readonly repository: string }
  | { readonly type: 'upload'; readonly repository: string; readonly id: string }
  | { readonly type: 'tags'; readonly repository: string }
  | { readonly type: 'referrers'; readonly repository: string; readonly digest: string }

/** The maximum length of a request path, far above that of any valid one. */
const MAX_PATH = 1024

/**
 * Parses a request path (see "Endpoints" in the distribution-spec), or throws OciError. Parsing starts from the end,
 * because repository names contain slashes and may contain words such as `blobs`. When containerd uses fleetd as a
 * mirror, `ns` names the upstream registry and is prefixed to the repository: with `docker.io`, `library/nginx` becomes
 * `docker.io/library/nginx`.
 */
export function parseResourcePath(path: string, ns?: string): OciResource {
  if (path === '/v2/' || path === '/v2') return { type: 'base' }
  if (path === '/v2/_catalog') return { type: 'catalog' }
  if (!path.startsWith('/v2/') || path.length > MAX_PATH) throw unknownEndpoint(path)
  const parts = path.slice('/v2/'.length).split('/').map(decoded)
  const repositoryOf = (rest: number): string => repository(parts.slice(0, -rest), ns)
  const [before = '', second = '', last = ''] = parts.slice(-3)
  if (second === 'tags' && last === 'list') return { type: 'tags', repository: repositoryOf(2) }
  if (before === 'blobs' && second === 'uploads' && last === '') return { type: 'uploads', repository: repositoryOf(3) }
  if (before === 'blobs' && second === 'uploads') return { type: 'upload', repository: repositoryOf(3), id: last }
  if (second === 'blobs' && last === 'uploads') return { type: 'uploads', repository: repositoryOf(2) }
  if (second === 'manifests') return { type: 'manifest', repository: repositoryOf(2), reference: last }
  if (second === 'blobs') return { type: 'blob', repository: repositoryOf(2), digest: last }
  if (second === 'referrers') return { type: 'referrers', repository: repositoryOf(2), digest: last }
  throw unknownEndpoint(path)
}

export const isTag = (text: string): boolean => fields.tag.safeParse(text).success

/** True for a tag, or a digest of a supported algorithm. */
export const isReference = (text: string): boolean => isTag(text) || isOciDigest(text)

/**
 * Builds a repository name from path segments and the upstream registry `ns`. Throws `NAME_INVALID` if the result is
 * not a valid name.
 */
export function repository(parts: readonly string[], ns?: string): string {
  // Replace the colon in the upstream's HOST:PORT with an underscore. That gives a valid repository name, so a client
  // that does not send the `ns` query parameter can put the name in the path instead.
  const name = [...(ns === undefined || ns === '' ? [] : [ns.toLowerCase().replace(':', '_')]), ...parts].join('/')
  const found = fields.repository.safeParse(name)
  if (!found.success)
    throw new OciError(
      400,
      'NAME_INVALID',
      `invalid repository name ${quoted(name)}: ${found.error.issues[0]?.message ?? 'not a repository'}`,
    )
  return name
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    throw new OciError(400, 'NAME_INVALID', `${quoted(part)} in the path has invalid percent-encoding`)
  }
}

const quoted = (text: string): string => JSON.stringify(text.slice(0, 200))
const unknownEndpoint = (path: string): OciError =>
  new OciError(404, 'UNSUPPORTED', `${quoted(path)} is not a registry endpoint`)
