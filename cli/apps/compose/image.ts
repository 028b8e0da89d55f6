// Reads a service's `image`, `build`, `platform` and `pull_policy`.
import { relative, resolve } from 'node:path'
import { findDockerfile } from '../deploy/build.ts'
import { isRemoteContext, PLATFORM } from '../file/build-section.ts'
import { contextWarning } from '../init/dockerfile.ts'
import type { Field } from './field.ts'
import { definitionOf } from './mounted-files.ts'
import type { Project } from './project.ts'
import { pathFrom } from './read-file.ts'
import { carry, carryItems, type Image, type Service } from './service.ts'
import { childOf, type Node } from './tree.ts'
import { sizeOf } from './units.ts'

const ARCHITECTURES: Readonly<Record<string, string>> = { x86_64: 'amd64', aarch64: 'arm64' }

function platformOf(field: Field): string | undefined {
  const name = field.text().replace(/x86_64|aarch64/, alias => ARCHITECTURES[alias]!)
  const platform = name.includes('/') ? name : `linux/${name}`
  if (name !== '' && !PLATFORM.test(platform)) throw field.refusal('expected a Linux platform, such as linux/amd64')
  return name === '' ? undefined : platform
}

const fullReference = (name: string): string =>
  name.replace(/^(docker\.io\/)?(library\/)?/, '').replace(/(?<=^|\/)[^/:@]+$/, '$&:latest')

/** Returns each `build` under the names that Compose gives its image. */
export function buildsOf({ name: project }: Project, services: readonly Service[]): Map<string, Node> {
  const builds = new Map<string, Node>()
  for (const { name, field } of services.toReversed()) {
    const build = childOf(field.node, 'build')
    if (build === undefined || build.value === null || build.tag === '!reset') continue
    const tags = childOf(build, 'tags')?.value
    const given = [childOf(field.node, 'image'), ...(Array.isArray(tags) ? tags : [])].map(node => node?.value)
    for (const image of [given[0] ?? `${project}-${name}`, ...given.slice(1)])
      if (typeof image === 'string') builds.set(fullReference(field.values.reveal(image)), build)
  }
  return builds
}

/** Returns the image to pull, or undefined if the service builds one. */
export async function readImage(
  project: Project,
  service: Service,
  builds: Map<string, Node>,
): Promise<Image | undefined> {
  const { field, draft } = service
  const [image, own, policy] = ['image', 'build', 'pull_policy'].map(key => field.get(key))
  const platform = field.get('platform')
  field.ignore('pull_refresh_after')
  const reference = image?.attempt(() => image.text('image'))
  const pull = policy?.attempt(pullOf) ?? 'missing'
  const shared = reference && own === undefined ? builds.get(fullReference(reference)) : undefined
  const build = own ?? (shared && field.adopt('build', shared))
  // Compose pulls an image before it builds one, so a project may ship `build` without the sources.
  const isPulled = Boolean(reference) && pull !== 'never' && policy?.attempt(() => policy.text()) !== 'build'
  if (build !== undefined && !(isPulled && (await build.attemptAsync(lacksSources)))) {
    await build.attemptAsync(() => readBuild(project, service, build, platform))
    return undefined
  }
  field.ignore('build')
  if (image === undefined) {
    if (field.get('provider') !== undefined) return field.refuse('a provider runs only under Compose; use an image')
    throw field.mistake('the service has neither an "image" nor a "build" setting')
  }
  return image.attempt(() => {
    if (reference === undefined) return undefined
    if (!/^[A-Za-z0-9][\w.:/@[\]-]*(?<![:/@])$/.test(reference)) throw image.mistake('expected the name of an image')
    const suffix = platform?.attempt(platformOf)
    draft.set('source', `docker://${reference}${suffix === undefined ? '' : `?platform=${suffix}`}`, image)
    return { reference, pull }
  })
}

function pullOf(field: Field): Image['pull'] {
  const policy = field.text()
  if (/^(missing|if_not_present|build|)$/.test(policy)) return 'missing'
  if (/^(always|refresh|daily|weekly|every_\w+)$/.test(policy)) return 'always'
  if (policy === 'never') return policy
  throw field.mistake('expected always, never, missing or build')
}

/** Returns a URL, or an absolute path. */
function contextOf(build: Field): string {
  const named = build.get('context')
  const given = named?.local() || '.'
  if (isRemoteContext(given)) return named!.text('context')
  return resolve((named ?? build).node.scope.directory, given)
}

async function lacksSources(build: Field): Promise<boolean> {
  const context = contextOf(build)
  if (isRemoteContext(context) || build.get('dockerfile_inline') !== undefined) return false
  return (await findDockerfile(context, build.get('dockerfile')?.local() || undefined)) === undefined
}

async function readBuild(project: Project, service: Service, build: Field, platform: Field | undefined): Promise<void> {
  const { draft } = service
  const fromProject = (path: string): string => relative(project.directory, path) || '.'
  const context = contextOf(build)
  draft.set('build', {}, build)
  draft.set('build.context', isRemoteContext(context) ? context : fromProject(context), build.get('context') ?? build)
  carry(service, build.get('dockerfile'), 'build.dockerfile', field => field.local() || undefined)
  carry(service, build.get('dockerfile_inline'), 'build.dockerfileInline', field => field.text())
  for (const key of ['target', 'network'])
    carry(service, build.get(key), `build.${key}`, field => field.text() || undefined)
  carry(service, build.get('no_cache'), 'build.noCache', field => field.boolean() || undefined)
  carry(service, build.get('pull'), 'build.pull', field => field.boolean() || undefined)
  carry(service, build.get('shm_size'), 'build.shmSize', sizeOf)
  carryItems(service, build.get('extra_hosts'), 'build.extraHosts', item => item.text().replace('=', ':'))
  // The service's platform is the one that runs.
  if (platform === undefined) carryItems(service, build.get('platforms'), 'build.platform', platformOf)
  else carry(service, platform, 'build.platform', field => [platformOf(field) ?? []].flat())
  const each = (key: string, setting: string, read: (name: string, field: Field) => unknown): void => {
    for (const [name, field] of build.get(key)?.entries() ?? [])
      field.attempt(() => draft.set(['build', setting, name], read(name, field), field))
  }
  each('args', 'args', argumentOf)
  each('labels', 'labels', (name, field) => (field.isEmpty ? '' : field.text(name)))
  each('ssh', 'ssh', (_, field) =>
    field.isEmpty ? '' : fromProject(pathFrom(field.node.scope.directory, field.local())),
  )
  each('additional_contexts', 'contexts', (_, field) => {
    const given = field.text('context')
    if (given.startsWith('service:'))
      throw field.refusal("a build cannot start from another service's image; make that a stage of this Dockerfile")
    return isRemoteContext(given) ? given : fromProject(pathFrom(field.node.scope.directory, given))
  })
  for (const item of build.get('secrets')?.items() ?? [])
    item.attempt(() => {
      const { key, definition } = definitionOf(project, 'secrets', item)
      const id = (item.isText ? undefined : item.get('target')?.text()) ?? key
      draft.set(['build', 'secrets', id], buildSecretOf(definition, fromProject), item)
    })
  // These name the image or make a build faster. The image is the same without them.
  build.ignore('tags', 'platforms', 'cache_from', 'isolation')
  for (const key of ['cache_to', 'provenance', 'sbom'])
    build.get(key)?.warn('the build makes the image and nothing else')
  const warning = isRemoteContext(context)
    ? undefined
    : await contextWarning(pathFrom(project.directory, fromProject(context)))
  if (warning !== undefined) build.warn(warning)
}

function argumentOf(name: string, field: Field): string | undefined {
  const inherited = field.isEmpty ? field.node.scope.variables.inherit(name, field.node.place) : undefined
  if (field.isEmpty && inherited === undefined) return undefined
  return (inherited === undefined ? field : field.withValue(inherited)).text(name)
}

function buildSecretOf(definition: Field, fromProject: (path: string) => string): object {
  const [file, variable] = [definition.get('file'), definition.get('environment')]
  if (file !== undefined) return { file: fromProject(pathFrom(file.node.scope.directory, file.local())) }
  if (variable === undefined) throw definition.refusal("a build cannot read a group's secret; give it a file")
  if (variable.node.scope.variables.given(variable.text())?.origin !== 'shell')
    throw variable.refusal(`a build reads ${variable.text()} only from the shell; export it`)
  return { env: variable.text() }
}
