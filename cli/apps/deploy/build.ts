// Builds the container image of a deploy file with the local podman or Docker.
import { createHash } from 'node:crypto'
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import {
  allowedEngines,
  type Caller,
  type Engine,
  inspect,
  type LocalImage,
  problemOf,
  start,
} from '../../images/build/container/engine.ts'
import { localSource } from '../../images/build/container/local.ts'
import { type Build, isRemoteContext } from '../file/build-section.ts'
import type { DeployFile } from '../file/file.ts'

/** The default Dockerfile names, in order of preference. */
export const DOCKERFILES = ['Dockerfile', 'Containerfile', 'dockerfile'] as const

/** Runs the build, with its output on standard error. Returns a `source` value that refers to the built image. */
export async function buildImage(caller: Caller, file: DeployFile, build: Build): Promise<string> {
  const paths = await pathArguments(file, build)
  const engine = await workingEngine(caller, file)
  // Use the Docker image format, because podman's default format drops HEALTHCHECK.
  const settings = [...(engine === 'podman' ? ['--format=docker'] : []), ...flagsOf(build, dirname(file.path))]
  const images: LocalImage[] = []
  for (const platform of build.platform.length === 0 ? [undefined] : new Set(build.platform)) {
    caller.terminal.stderr.write(`building ${file.name}${platform ? ` for ${platform}` : ''} with ${engine}\n`)
    const flags = [...settings, ...(platform === undefined ? [] : [`--platform=${platform}`]), ...paths]
    const image = await runBuild(caller, file, engine, flags)
    if (platform !== undefined) assertBuiltFor(platform, image, file)
    images.push(image)
  }
  return localSource(images) + (build.platform.length === 0 ? '' : `?platform=${build.platform.join(',')}`)
}

function flagsOf(build: Build, directory: string): string[] {
  const each = <T>(
    flag: string,
    map: Record<string, T> | undefined,
    format: (name: string, value: T) => string,
  ): string[] => Object.entries(map ?? {}).map(([name, value]) => `--${flag}=${format(name, value)}`)
  const pair = (name: string, value: string): string => `${name}=${value}`
  const local = (path: string): string => (isRemoteContext(path) ? path : resolve(directory, path))
  const single = { target: build.target, network: build.network, 'shm-size': build.shmSize }
  return [
    ...each('build-arg', build.args, pair),
    ...Object.entries(single).flatMap(([flag, value]) => (value === undefined ? [] : `--${flag}=${value}`)),
    ...each('label', build.labels, pair),
    ...each('build-context', build.contexts, (name, path) => pair(name, local(path))),
    ...each(
      'secret',
      build.secrets,
      (id, { file, env }) => `id=${id},${file === undefined ? `env=${env}` : `src=${resolve(directory, file)}`}`,
    ),
    ...each('ssh', build.ssh, (id, path) => (path === '' ? id : pair(id, resolve(directory, path)))),
    ...(build.extraHosts ?? []).map(host => `--add-host=${host}`),
    ...(build.noCache ? ['--no-cache'] : []),
    ...(build.pull ? ['--pull'] : []),
  ]
}

async function runBuild(caller: Caller, file: DeployFile, engine: Engine, flags: string[]): Promise<LocalImage> {
  const inline = file.build?.dockerfileInline
  const tag = tagOf(file.name, inline === undefined ? flags : [...flags, inline])
  await withInlineDockerfile(inline, more => {
    const { stdout, stderr, done } = start(caller, engine, ['build', `--tag=${tag}`, ...more, ...flags])
    for (const output of [stdout, stderr]) output.pipe(caller.terminal.stderr, { end: false })
    return done
  }).catch((cause: Error) => {
    caller.signal.throwIfAborted()
    const message = `${file.placeOf('build')}: "${engine} build" failed, and nothing was deployed; see its output above`
    throw new FleetError('bad-input', message, { cause })
  })
  const image = await inspect(caller, engine, tag)
  if (image !== undefined) return image
  throw new FleetError(
    'not-found',
    `${file.placeOf('build')}: "${engine} build" succeeded but image ${tag} was not found; use a builder that loads the built image into ${engine}`,
  )
}

/** Gives `use` the flag for a Dockerfile with that text. Podman cannot read one from the socket that is a child's input. */
async function withInlineDockerfile(text: string | undefined, use: (flags: string[]) => Promise<void>): Promise<void> {
  if (text === undefined) return use([])
  const directory = await mkdtemp(join(tmpdir(), 'fleetctl-build-'))
  try {
    await writeFile(join(directory, 'Dockerfile'), text)
    await use([`--file=${join(directory, 'Dockerfile')}`])
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/**
 * Throws if the image has the wrong architecture. This can happen because podman's cache and Docker's legacy builder
 * ignore the platform of a `FROM scratch` stage.
 */
function assertBuiltFor(platform: string, { engine, architecture }: LocalImage, file: DeployFile): void {
  if (architecture === undefined || architecture === platform.split('/')[1]) return
  throw new FleetError(
    'bad-input',
    `${file.placeOf('build', 'platform')}: ${engine} built an image for ${architecture}, not for ${platform}; ` +
      `use a base image that supports ${platform}, or remove the images that ${engine} has cached from earlier builds`,
  )
}

/**
 * Derives an image tag from the app and the build flags. Tagging protects the image and its build cache from pruning,
 * so rebuilding unchanged sources gives the same image. Builds with different flags get different tags, so they can run
 * concurrently.
 */
function tagOf(app: string, flags: readonly string[]): string {
  const name = ['fleetctl', ...(app.toLowerCase().match(/[a-z0-9]+/g) ?? [])].join('-')
  return `localhost/${name}:${createHash('sha256').update(JSON.stringify(flags)).digest('hex').slice(0, 12)}`
}

async function workingEngine(caller: Caller, file: DeployFile): Promise<Engine> {
  const problems: string[] = []
  for (const engine of allowedEngines(caller)) {
    const problem = await problemOf(caller, engine)
    if (problem === undefined) return engine
    problems.push(problem)
  }
  throw new FleetError(
    'unavailable',
    `${file.placeOf('build')}: cannot build ${file.name} without a container engine (${problems.join('; ')}); ` +
      'install or start podman or Docker',
  )
}

/** The last arguments of `build`: the Dockerfile and the context. */
async function pathArguments(file: DeployFile, { context, dockerfile, dockerfileInline }: Build): Promise<string[]> {
  if (isRemoteContext(context)) return [...(dockerfile === undefined ? [] : [`--file=${dockerfile}`]), context]
  const root = resolve(dirname(file.path), context)
  if (!(await stat(root).catch(() => undefined))?.isDirectory())
    throw new FleetError(
      'bad-input',
      `${file.placeOf('build', 'context')}: build.context: there is no directory ${root}`,
    )
  if (dockerfileInline !== undefined) return [root]
  const found = await findDockerfile(root, dockerfile)
  if (found !== undefined) return [`--file=${found}`, root]
  throw new FleetError(
    'bad-input',
    `${file.placeOf('build', 'dockerfile')}: there is no ${resolve(root, dockerfile ?? DOCKERFILES[0])}; ` +
      "set build.dockerfile to the Dockerfile's path, relative to build.context",
  )
}

/** Returns the path of the Dockerfile in `context`: `named` if given, or else the first of DOCKERFILES that exists. */
export async function findDockerfile(context: string, named?: string): Promise<string | undefined> {
  for (const name of named === undefined ? DOCKERFILES : [named])
    if ((await stat(resolve(context, name)).catch(() => undefined))?.isFile()) return resolve(context, name)
  return undefined
}
