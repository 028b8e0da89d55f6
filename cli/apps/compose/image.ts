// Converts a Compose service's `image` and `build` keys.
import { relative, resolve } from 'node:path'
import type { LocalImage } from '../../images/build/container/engine.ts'
import { findDockerfile } from '../deploy/build.ts'
import { isRemoteContext, PLATFORM } from '../file/build-section.ts'
import { contextWarning, NO_FACTS, readDockerfile } from '../init/dockerfile.ts'
import { hasMarker, isCredential } from './credentials.ts'
import type { Field } from './field.ts'
import { type Project, pathFrom } from './project.ts'
import type { Image } from './service.ts'
import { softwareOf } from './software.ts'

export type FindImage = (name: string) => Promise<LocalImage | undefined>

const ARCHITECTURES: Readonly<Record<string, string>> = { x86_64: 'amd64', aarch64: 'arm64' }

function platformsOf(fields: readonly (Field | undefined)[]): string[] {
  return fields.flatMap(field => {
    if (field === undefined) return []
    const name = field.text().replace(/x86_64|aarch64/, alias => ARCHITECTURES[alias]!)
    const platform = name.includes('/') ? name : `linux/${name}`
    return PLATFORM.test(platform) ? platform : (field.drop('expected a Linux platform, such as linux/amd64') ?? [])
  })
}

/** Returns a field's text with each credential replaced by its name, so that it is safe to write to a deploy file. */
function publicText(project: Project, field: Field): string {
  const text = project.credentials.markInside(field.text(), 'URL', field.node.place)
  if (hasMarker(text))
    field.review('the value contains a credential, which was removed; rewrite the value so that it needs no credential')
  return project.credentials.replace(text, ({ name }) => name)
}

export async function readImage(project: Project, service: Field, findImage: FindImage): Promise<Image> {
  const field = service.get('image')
  const own = service.get('build')
  if (own !== undefined)
    field?.drop(
      'the image name is not needed, because "fleetctl deploy" builds the image and sends it directly to the hosts',
    )
  const build = own ?? (field && buildOf(project, field.text()))
  if (build !== undefined) return readBuild(project, build, service)
  if (field === undefined) throw service.mistake('the service has neither an "image" nor a "build" setting')
  const name = publicText(project, field)
  if (name === '') throw field.mistake('the image name is empty; set its variable in .env, or name an image')
  const local = await findImage(name)
  const policy = service.get('pull_policy')
  if (policy !== undefined && !['always', 'never'].includes(policy.text()))
    policy.drop('"fleetctl deploy" looks up the tag in the registry every time; use a digest to pin the image')
  const isLocal = policy?.text() === 'never' || name.startsWith('localhost/') || local?.isFromRegistry === false
  return {
    origin: { source: isLocal ? localSource(field, name) : registrySource(name, service.get('platform')) },
    facts: { ...NO_FACTS, ports: local?.ports ?? [], volumes: local?.volumes ?? [] },
    software: softwareOf(name),
  }
}

function localSource(field: Field, name: string): string {
  field.review(
    `the image is read from this machine's podman or Docker; to pull it from a registry, write docker://${name}`,
  )
  return /:[^/]+$/.test(name) ? name : `${name}:latest`
}

const registrySource = (name: string, platform: Field | undefined): string =>
  [`docker://${name}`, ...platformsOf([platform])].join('?platform=')

/**
 * Finds the `build` section of the service that builds `image`. A service often runs an image that another service
 * builds.
 */
function buildOf({ root }: Project, image: string): Field | undefined {
  const services = root.get('services')!.entries()
  return services.find(([, other]) => other.get('build') && other.get('image')?.text() === image)?.[1].get('build')
}

async function readBuild(project: Project, build: Field, service: Field): Promise<Image> {
  const platform = service.get('platform')
  const named = build.get('context')
  const given = named === undefined ? '.' : publicText(project, named)
  const path = pathFrom((named ?? build).node.directory, given)
  const [dockerfile, target] = [build.get('dockerfile'), build.get('target')].map(
    each => each && publicText(project, each),
  )
  const args = readArguments(project, build.get('args'))
  const platforms = platformsOf(build.get('platforms')?.items() ?? [platform])
  const context = isRemoteContext(given) ? given : relative(resolve(project.directory), resolve(path)) || '.'
  const origin = {
    build: { context, dockerfile: dockerfile || undefined, target: target || undefined, args, platform: platforms },
  }
  if (isRemoteContext(given)) return { origin, facts: NO_FACTS, software: undefined }
  const file = await findDockerfile(path, dockerfile || undefined)
  if (file === undefined)
    build.review(`there is no ${dockerfile ?? 'Dockerfile'} in ${path}; correct build.context or build.dockerfile`)
  const warning = await contextWarning(path)
  if (warning !== undefined) build.review(warning)
  const facts = file === undefined ? NO_FACTS : await readDockerfile(file, { target, args })
  return { origin, facts, software: softwareOf(facts.base) }
}

function readArguments({ variables, credentials }: Project, args: Field | undefined): Record<string, string> {
  const entries = (args?.entries() ?? []).flatMap(([name, field]) => {
    const given = field.isEmpty ? variables.get(name) : field.node
    if (given === undefined)
      return field.drop("the build argument has no value, so the Dockerfile's default applies") ?? []
    const value = credentials.markInside(field.sibling(name, given).text(), name, given.place)
    if (!hasMarker(value) && !isCredential(name, value)) return [[name, value]]
    return (
      field.drop(
        'the build argument looks like a credential; build the image yourself, and set "source" to its name',
      ) ?? []
    )
  })
  return Object.fromEntries(entries)
}
