import { FleetError } from '../../../../protocol/index.ts'

export const DOCKER_HUB = 'docker.io'

export interface Reference {
  /** The registry's host name, including any port. */
  readonly registry: string
  readonly repository: string
  /** A tag, or `sha256:…`. */
  readonly version: string
}

const HOST = /^([a-z0-9]([a-z0-9.-]*[a-z0-9])?|\[[0-9a-f:]+\])(:\d{1,5})?$/
const NAME = /^([a-z0-9][a-z0-9._-]*(?:\/[a-z0-9][a-z0-9._-]*)*)(?::(\w[\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$/

/** Normalizes a registry's host name, mapping Docker Hub's aliases to docker.io. */
export const canonicalRegistry = (host: string): string =>
  host.toLowerCase().replace(/^(index|registry-1)\.docker\.io$/, DOCKER_HUB)

/** Reads `[REGISTRY/]NAME[:TAG][@DIGEST]` as Docker does: `nginx` is `docker.io/library/nginx:latest`. */
export function parseReference(text: string): Reference {
  const [first = '', ...rest] = text.split('/')
  const hasRegistry = rest.length > 0 && (/[.:]/.test(first) || first === 'localhost')
  const registry = hasRegistry ? canonicalRegistry(first) : DOCKER_HUB
  if (registry.includes('@'))
    throw new FleetError(
      'bad-input',
      'an image reference must not contain credentials; use "docker login" or "podman login"',
    )
  const [, name, tag, digest] = NAME.exec(hasRegistry ? rest.join('/') : text) ?? []
  if (name === undefined || !HOST.test(registry) || !URL.canParse(`https://${registry}`))
    throw new FleetError(
      'bad-input',
      'expected docker://REGISTRY/NAME:TAG or NAME@sha256:DIGEST, with NAME in lower case',
    )
  const repository = registry === DOCKER_HUB && !name.includes('/') ? `library/${name}` : name
  return { registry, repository, version: digest ?? tag ?? 'latest' }
}
