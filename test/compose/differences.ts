// Lists where a project's releases differ from the output of `docker compose config --format json`.
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { posix, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { ComposeProject, ComposeService } from '../../cli/apps/compose/index.ts'
import { settings } from '../../protocol/index.ts'
import { parseDuration } from '../../protocol/input/duration.ts'

// biome-ignore lint/suspicious/noExplicitAny: Compose's output is only read here, and a wrong guess shows as a difference.
type Json = any
export interface Config {
  readonly [section: string]: Record<string, Json>
}

/** A setting under Compose and under fleetd. */
type Pairs = Record<string, readonly [theirs: unknown, ours: unknown]>

export function differences(project: ComposeProject, config: Config): string[] {
  const running = Object.keys(config.services!).filter(name => replicasOf(config.services![name]) !== 0)
  const found = describe('', { services: [running.sort(), project.services.map(({ service }) => service).sort()] })
  const places = new Map<string, string>()
  for (const service of project.services) {
    const theirs = config.services![service.service]
    if (theirs === undefined) continue
    const pairs = { ...settingsOf(project, service, theirs), ...optionsOf(service, theirs) }
    found.push(...describe(`${service.service}.`, pairs), ...mountDifferences(project, service, config, places))
  }
  return [...found, ...leaks(project)]
}

const replicasOf = (service: Json): number => service.deploy?.replicas ?? service.scale ?? 1

const describe = (prefix: string, pairs: Pairs): string[] =>
  Object.entries(pairs)
    .filter(([, [theirs, ours]]) => !isDeepStrictEqual(theirs ?? undefined, ours))
    .map(
      ([key, [theirs, ours]]) =>
        `${prefix}${key}: Compose has ${JSON.stringify(theirs)}, fleetd ${JSON.stringify(ours)}`,
    )

const byKey = (name: string, theirs: Json = {}, ours: Json = {}): Pairs =>
  Object.fromEntries(Object.keys({ ...theirs, ...ours }).map(key => [`${name}.${key}`, [theirs[key], ours[key]]]))

/** Fills in secrets as a host does. */
const filler =
  ({ secrets }: ComposeProject) =>
  (text: string): string =>
    text.replaceAll(settings.SECRET_REFERENCE, (reference, name: string) => secrets.get(name)?.value ?? reference)

function settingsOf(project: ComposeProject, { file, image, dependsOn }: ComposeService, theirs: Json): Pairs {
  const { run, written, build } = file
  const fill = filler(project)
  const filled = (map: Json = {}, by = fill): object =>
    Object.fromEntries(Object.entries<string>(map).map(([name, text]) => [name, by(text)]))
  const fromTemplate = (template: string): string =>
    settings
      .parseTemplate(template)!
      .map(part => (settings.isReference(part) ? fill(settings.formatReference(part)) : part))
      .join('')
  const words = (command: Json): unknown => (Array.isArray(command) ? command.map(fill) : command)
  const [check] = run.checks
  const health = theirs.healthcheck ?? {}
  const isOff = health.disable || health.test?.[0] === 'NONE'
  const time = (text: string | undefined): number | undefined => (text && parseDuration(text)) || undefined
  const timing = [time(health.interval) ?? 30_000, time(health.timeout) ?? 30_000, Math.min(health.retries || 3, 100)]
  const isOwnBuild = theirs.build !== undefined && build !== undefined
  const waits = Object.entries<Json>(theirs.depends_on ?? {}).filter(([name]) =>
    project.services.some(({ service }) => service === name),
  )
  return {
    image: [build === undefined ? theirs.image : undefined, image?.reference],
    ...(isOwnBuild && {
      context: [
        theirs.build.context,
        /:\/\//.test(build.context) ? build.context : resolve(project.directory, build.context),
      ],
      dockerfile: [theirs.build.dockerfile ?? 'Dockerfile', build.dockerfile ?? 'Dockerfile'],
      target: [theirs.build.target, build.target],
      ...byKey('args', theirs.build.args, build.args),
    }),
    command: [theirs.command, words(run.command)],
    entrypoint: [theirs.entrypoint, words(run.entrypoint)],
    ...byKey('environment', theirs.environment, {
      ...(written.env as object),
      ...filled(written.envTemplates, fromTemplate),
    }),
    ...byKey('labels', theirs.labels, filled(run.labels)),
    ports: [
      run.networkMode ? [] : [...new Set((theirs.ports ?? []).map(portText))].sort(),
      [...new Set(run.ports.flatMap(singlePorts))].sort(),
    ],
    check: [
      isOff ? undefined : health.test && [health.test, ...timing, time(health.start_period)],
      check?.exec && [
        typeof check.exec === 'string' ? ['CMD-SHELL', fill(check.exec)] : ['CMD', ...check.exec.map(fill)],
        ...[check.interval, check.timeout, check.failures, check.startPeriod],
      ],
    ],
    imageCheck: [!(isOff || health.test), run.healthcheck ?? true],
    depends_on: [
      waits.map(([name, { condition }]) => `${name} ${condition.split('_')[1]}`).sort(),
      dependsOn.map(({ service, condition }) => `${service} ${condition}`).sort(),
    ],
  }
}

function optionsOf({ file: { run, placement } }: ComposeService, theirs: Json): Pairs {
  const limits = theirs.deploy?.resources?.limits ?? {}
  const number = (value: unknown): number | undefined => Number(value) || undefined
  return {
    ...byKey('sysctls', theirs.sysctls, run.sysctls),
    ...byKey('ulimits', theirs.ulimits, run.ulimits),
    user: [theirs.user, run.user],
    working_dir: [theirs.working_dir, run.workingDir],
    hostname: [theirs.hostname, run.hostname],
    cap_add: [theirs.cap_add, run.capAdd],
    cap_drop: [theirs.cap_drop, run.capDrop],
    security_opt: [theirs.security_opt, run.securityOpt],
    privileged: [theirs.privileged, run.privileged],
    read_only: [theirs.read_only, run.readOnly],
    init: [theirs.init || undefined, run.init],
    shm_size: [number(theirs.shm_size), run.shmSize],
    memory: [number(limits.memory ?? theirs.mem_limit), run.resources?.memory],
    cpus: [number(limits.cpus ?? theirs.cpus), run.resources?.cpus],
    replicas: [theirs.deploy?.mode === 'global' ? undefined : replicasOf(theirs), placement?.replicas],
  }
}

const portText = ({ host_ip = '', published = '', target, protocol = 'tcp' }: Json): string =>
  `${host_ip} ${published === '0' ? '' : published} ${target} ${protocol}`

function singlePorts(mapping: string): string[] {
  const [, host_ip, published, first, last, protocol] =
    /^(?:(?:\[?(.+?)\]?:)?([\d-]*):)?(\d+)(?:-(\d+))?(?:\/(\w+))?$/.exec(mapping)!
  if (last === undefined) return [portText({ host_ip, published, target: first, protocol })]
  return Array.from({ length: Number(last) - Number(first) + 1 }, (_, at) =>
    portText({
      host_ip,
      published: published && Number.parseInt(published, 10) + at,
      target: Number(first) + at,
      protocol,
    }),
  )
}

interface Mounted {
  readonly volume?: string | undefined
  readonly path?: string | undefined
  readonly content?: string | undefined
  readonly isReadOnly: boolean
}

function mountsOf(project: ComposeProject, { file: { run } }: ComposeService): Map<string, Mounted> {
  const mounts = new Map<string, Mounted>()
  for (const { source = '', target, options } of run.volumes.map(settings.splitVolume))
    mounts.set(target, { [source.startsWith('/') ? 'path' : 'volume']: source, isReadOnly: options.includes('ro') })
  for (const { target, options } of (run.tmpfs ?? []).map(settings.splitTmpfs))
    mounts.set(target, { volume: 'tmpfs', isReadOnly: options.includes('ro') })
  for (const { source, content, secret, volume, readOnly, target } of run.files ?? [])
    mounts.set(target!, {
      volume,
      path: source && resolve(project.directory, source),
      content: secret === undefined ? content && filler(project)(content) : project.secrets.get(secret)?.value,
      isReadOnly: readOnly ?? volume === undefined,
    })
  return mounts
}

/** `places` maps each source under Compose to its volume, to check that services share the same data and no more. */
function mountDifferences(
  project: ComposeProject,
  service: ComposeService,
  config: Config,
  places: Map<string, string>,
): string[] {
  const theirs = config.services![service.service]
  const ours = mountsOf(project, service)
  const wanted = new Map<string, Json>()
  const add = (mount: Json): void => void wanted.set(posix.resolve('/', mount.target), mount)
  for (const from of theirs.volumes_from ?? [])
    for (const mount of config.services![from.split(':')[0]].volumes ?? [])
      add({ ...mount, read_only: mount.read_only || from.endsWith(':ro') })
  for (const mount of theirs.volumes ?? []) add(mount)
  for (const entry of theirs.tmpfs ?? [])
    add({ type: 'tmpfs', target: entry.split(':')[0], read_only: /[:,]ro\b/.test(entry) })
  for (const [kind, base] of Object.entries({ secrets: '/run/secrets', configs: '/' }))
    for (const { source, target = source } of theirs[kind] ?? []) {
      const { file, content } = config[kind]![source]
      add({ type: 'file', source: file, content, target: posix.resolve(base, target), read_only: true })
    }
  const found = [...wanted].flatMap(([target, mount]) => {
    const problem = mountProblem(mount, ours.get(target), config, places)
    const isReplaced =
      !ours.has(target) && [...ours.keys()].some(other => other.startsWith(`${target}/`) && !wanted.has(other))
    return problem === undefined || isReplaced ? [] : `${target} ${problem}`
  })
  // A read-only directory gets further mounts for the paths in it that other services write to, and any directory for its keys.
  const extra = [...ours.keys()].filter(
    target =>
      !wanted.has(target) &&
      ours.get(target)!.content === undefined &&
      ![...wanted].some(([outer, { read_only }]) => read_only && target.startsWith(`${outer}/`)),
  )
  return [...found, ...extra.map(target => `${target} is only mounted by fleetd`)].map(
    text => `${service.service}.mounts: ${text}`,
  )
}

function mountProblem(
  theirs: Json,
  ours: Mounted | undefined,
  config: Config,
  places: Map<string, string>,
): string | undefined {
  if (ours === undefined) return 'is not mounted'
  if (ours.content !== undefined) {
    const content = theirs.content ?? (theirs.source && readFileSync(theirs.source, 'utf8')) ?? ours.content
    return content === ours.content ? undefined : 'has other content'
  }
  if (ours.isReadOnly !== Boolean(theirs.read_only)) return `is ${ours.isReadOnly ? 'read-only' : 'writable'}`
  if ((theirs.type === 'tmpfs') !== (ours.volume === 'tmpfs')) return 'is of another type'
  if (theirs.type === 'tmpfs' || theirs.source === undefined) return undefined
  const definition = theirs.type === 'volume' ? config.volumes![theirs.source] : undefined
  const source = posix
    .join(definition?.driver_opts?.device ?? definition?.name ?? theirs.source, theirs.volume?.subpath ?? '')
    .replace(/(?<=.)\/$/, '')
  if (ours.path !== undefined && ours.path !== source) return `comes from ${ours.path}, not ${source}`
  if (ours.path === undefined && source.startsWith('/') && existsSync(source) && !isEmptyDirectory(source))
    return `lacks the files of ${source}`
  if (ours.volume === undefined) return undefined
  for (const [other, volume] of places)
    if ((other === source) !== (volume === ours.volume))
      return `is volume ${ours.volume} for ${source}, but ${other} is ${volume}`
  places.set(source, ours.volume)
  return undefined
}

const isEmptyDirectory = (path: string): boolean => statSync(path).isDirectory() && readdirSync(path).length === 0

/** Finds the secrets that look generated and still appear in a release. */
const leaks = ({ services, secrets }: ComposeProject): string[] =>
  services.flatMap(({ service, file: { run, written } }) => {
    const release = JSON.stringify([
      written.env,
      written.envTemplates,
      run.command,
      run.entrypoint,
      run.labels,
      run.checks,
    ])
    return [...secrets]
      .filter(([, { value }]) => /^(?=.*\d)(?=.*[a-z])[\w+=]{16,}$/i.test(value) && release.includes(value))
      .map(([name]) => `${service}: the value of secret ${name} is in the release`)
  })
