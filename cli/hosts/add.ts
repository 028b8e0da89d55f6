import { setMaxListeners } from 'node:events'
import pLimit from 'p-limit'
import { FleetError, type Info, type KeyPair, recordSchema, toFleetError } from '../../protocol/index.ts'
import { warnIfOverridden } from '../connection/contexts/actions.ts'
import { assertContextName, readContexts } from '../connection/contexts/store.ts'
import { nameOf, parseSshTarget, type SshTarget } from '../connection/ssh/index.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { plain, plural, short, size } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { readAuthority } from '../trust/authority.ts'
import { claim } from '../trust/init.ts'
import { createKey, keyExists, loadKey } from '../trust/keys/store.ts'
import { type EquipOptions, equip } from './equip.ts'
import { type Fleet, memberAmong, rememberHosts, resumedFleet, saveContext, selectedFleet } from './fleet.ts'
import { type Host, logIn } from './host.ts'
import { assertFits, assertTakesOneTimeInvites, inviteLabels, isAlive, join, type Labels } from './join.ts'
import { type PackageSource, packageSource } from './packages.ts'

/**
 * The maximum number of concurrent logins or uploads. By default, sshd (such as on a shared bastion) starts dropping
 * connections at ten pending logins.
 */
const CONCURRENCY = 8

interface Options extends EquipOptions {
  readonly group?: string
  readonly zone?: string
  readonly name?: string
  readonly tag?: Readonly<Record<string, string>>
  readonly package?: readonly string[]
  readonly newFleet?: string
}

/** The state of one `host add` invocation. */
interface Job {
  readonly context: Context
  readonly options: Options
  readonly labels: Labels
  readonly packageFor: PackageSource
  readonly failures: { readonly host: string; readonly error: FleetError }[]
}

interface Candidate {
  readonly host: Host
  /** The info from the host's daemon. Undefined if the host runs no daemon yet. */
  readonly info: Info | undefined
}

/**
 * Runs `host add`. Logs in to all hosts and selects the fleet before installing anything. A failure on one host does
 * not stop the others.
 */
export async function add(context: Context, addresses: readonly string[], options: Options): Promise<number> {
  const targets = targetsOf(addresses, options)
  const labels = labelsOf(options)
  if (options.newFleet !== undefined) assertContextName(options.newFleet)
  setMaxListeners(0, context.signal) // each ssh process adds an abort listener
  const packageFor = await packageSource(context, options.package)
  const job: Job = { context, options, labels, packageFor, failures: [] }
  const hosts = await logInAll(job, targets)
  try {
    const candidates = await forEach(job, hosts, host => [host.name, survey(job, host)])
    if (candidates.length === 0) throw failureOf(job)
    return await addAll(job, candidates)
  } finally {
    await Promise.all(hosts.map(host => host.close()))
  }
}

function targetsOf(addresses: readonly string[], { name }: Options): SshTarget[] {
  const targets = [...new Map(addresses.map(parseSshTarget).map(target => [nameOf(target), target])).values()]
  if (name !== undefined && targets.length > 1)
    throw new FleetError(
      'bad-input',
      `--name is for one host, but ${targets.length} hosts were given; add them one by one`,
    )
  return targets
}

function labelsOf({ group, zone, tag, name }: Options): Labels {
  const labels = {
    ...(group !== undefined && { group }),
    ...(zone !== undefined && { zone }),
    ...(tag && { tags: tag }),
  }
  checked(recordSchema.pick({ name: true, group: true, zone: true, tags: true }).partial(), { ...labels, name })
  return labels
}

/** Runs `work` on all items concurrently. Returns the successful results, and adds errors to `job.failures`. */
async function forEach<T, R>(
  job: Job,
  items: readonly T[],
  work: (item: T) => [host: string, Promise<R>],
): Promise<R[]> {
  const results = await Promise.all(
    items.map(work).map(([host, result]) =>
      result.then(
        value => [value],
        (error: unknown) => {
          job.failures.push({ host, error: toFleetError(error) })
          return []
        },
      ),
    ),
  )
  return results.flat(1) as R[]
}

/** Logs in to all hosts. At a terminal it does so one at a time, as ssh may prompt for a host key or password. */
async function logInAll(job: Job, targets: readonly SshTarget[]): Promise<Host[]> {
  const limit = pLimit(job.context.terminal.stderr.isTTY ? 1 : CONCURRENCY)
  return forEach(job, targets, target => [nameOf(target), limit(logIn, target, job.context)])
}

async function survey({ packageFor }: Job, host: Host): Promise<Candidate> {
  const { installed, hasJoined } = host.system
  const offered = packageFor(host.system)
  if (installed === undefined) {
    if (offered instanceof FleetError) throw offered
    return { host, info: undefined }
  }
  // Start the daemon to learn which fleet it belongs to. Ignore a failure to start if the host has never joined a fleet
  // and is about to get another package version, which may fix the failure.
  const info = await host.start().catch((error: unknown) => {
    if (hasJoined || offered instanceof FleetError || offered.version === installed) throw error
    return undefined
  })
  return { host, info }
}

async function addAll(job: Job, candidates: readonly Candidate[]): Promise<number> {
  const { context, options } = job
  const selected = options.newFleet === undefined ? await selectedFleet(context, candidates) : undefined
  const known =
    selected ??
    (await (options.newFleet === undefined
      ? memberAmong(candidates)
      : resumedFleet(context, candidates, options.newFleet)))
  if (known === undefined) assertMayCreate(job, candidates)
  else if (candidates.some(({ info }) => info?.fleet == null)) await assertTakesOneTimeInvites(known)
  const operator = await (known === undefined ? founderKey(context) : operatorKey(context, known))
  const limit = pLimit(CONCURRENCY)
  const prepared = candidates.map(each => ({ host: each.host, ready: limit(prepare, job, each, known?.id) }))
  // Prevent unhandled rejections while the first host creates the fleet. The errors are reported below.
  const settled = Promise.allSettled(prepared.map(({ ready }) => ready))
  const fleet = known ?? (await create(job, prepared[0]!, operator).finally(() => settled))
  const saved = selected === undefined ? saveContext(context, fleet, options.newFleet) : undefined
  if (saved !== undefined) printStep(job, `saved fleet ${short(fleet.id)} as context ${saved}, now the current one`)
  const members = await forEach(job, prepared, ({ host, ready }) => [
    host.name,
    ready.then(info => admit(job, { host, info }, fleet, operator)),
  ])
  const admitted = candidates.filter(({ host }) => members.some(member => member.host === host.name))
  rememberHosts(
    context,
    fleet,
    saved,
    admitted.map(({ host }) => host.client.address),
  )
  context.signal.throwIfAborted()
  if (context.json) context.emit({ fleet: fleet.id, context: saved ?? null, hosts: members })
  if (saved !== undefined) warnIfOverridden(context)
  if (job.failures.length > 0) throw failureOf(job)
  printStep(job, `${plural(members.length, 'host')} ready in fleet ${short(fleet.id)}`)
  context.hint('Next: fleetctl deploy DIRECTORY')
  return 0
}

/**
 * Throws if creating a new fleet may be a mistake. For example, one of the hosts is unreachable, and may already belong
 * to the fleet that the user meant to extend.
 */
function assertMayCreate(job: Job, candidates: readonly Candidate[]): void {
  const saved = Object.keys(readContexts(job.context.terminal.env).contexts)
  if (saved.length > 0 && job.options.newFleet === undefined)
    throw new FleetError(
      'refused',
      `no fleet is selected; choose one with --context (${saved.join(', ')}), or create another with --new-fleet NAME`,
    )
  for (const { host, info } of candidates)
    if (info?.fleet != null) {
      const error = new FleetError(
        'refused',
        `the host belongs to fleet ${short(info.fleet)}, so it cannot join a new fleet`,
      )
      job.failures.push({ host: host.name, error })
    }
  if (job.failures.length > 0)
    throw failureOf(job, 'no fleet was created; fix or omit the failed host, and run the command again')
}

async function founderKey(context: Context): Promise<KeyPair> {
  if (await keyExists(context.keyFile)) return loadKey(context)
  const { key } = await createKey(context)
  printStep(
    { context },
    `operator key written to ${context.keyFile}; back it up, because a lost key cannot be recovered`,
  )
  return key
}

async function operatorKey(context: Context, { id, client }: Fleet): Promise<KeyPair> {
  const { policy } = await readAuthority({ ...context, client })
  const key = (await keyExists(context.keyFile)) ? await loadKey(context) : undefined
  if (key !== undefined && policy.operators.includes(key.publicKey)) return key
  throw new FleetError(
    'refused',
    `the daemon at ${client.address} belongs to fleet ${short(id)}, but ${context.keyFile} ${key === undefined ? 'does not exist' : 'is not an operator key of that fleet'}; pass that fleet's operator key with --key`,
  )
}

/** Installs and starts the daemon. An existing member keeps its version, because upgrading it requires a rollout. */
async function prepare(job: Job, { host, info: before }: Candidate, fleet: string | undefined): Promise<Info> {
  const { name } = job.options
  const { installed } = host.system
  const say = (text: string): void => printStep(job, `${host.name}: ${text}`)
  let info = before
  const offered = job.packageFor(host.system)
  const differs = !(offered instanceof FleetError) && (installed === undefined || offered.version !== installed)
  if (differs && info?.fleet == null) {
    const { title, bytes } = await offered.load()
    say(`installing ${title} (${size(bytes.length)})`)
    await host.install(bytes, say)
    info = undefined
  } else if (differs && offered.version !== undefined && info?.fleet === fleet)
    say(`keeping fleetd ${installed}; to upgrade a member, use "fleetctl upgrade"`)
  info ??= await host.start()
  // A new installation can already be in a fleet, if an earlier package was removed without purging its data.
  if (info.fleet !== null && fleet === undefined)
    throw new FleetError(
      'refused',
      `no fleet was created because the host's existing data directory belongs to fleet ${short(info.fleet)}; if you run the command again, it will use that fleet`,
    )
  if (fleet !== undefined) assertFits(info, fleet, job.labels, name)
  await equip(job.context, { host, isNew: info.fleet === null }, job.options, say)
  return name === undefined || info.name === name ? info : host.rename(name)
}

async function create(job: Job, first: { host: Host; ready: Promise<Info> }, operator: KeyPair): Promise<Fleet> {
  const { name, client } = first.host
  const claimed = first.ready.then(info => claim(client, info.id, operator, { ...job.labels, once: true }))
  const [made] = await forEach(job, [claimed], result => [name, result])
  if (made === undefined)
    throw failureOf(job, 'no fleet was created; fix or omit the failed host, and run the command again')
  printStep(job, `${name}: created fleet ${short(made.fleet)}`)
  return { id: made.fleet, client }
}

async function admit(job: Job, { host, info: before }: { host: Host; info: Info }, fleet: Fleet, operator: KeyPair) {
  if (!(await isAlive(fleet, before.id))) {
    const labels = inviteLabels(job.labels, before)
    await join(job.context, { host, node: before.id }, { fleet, operator, labels })
    if ((labels.group ?? labels.secretsOf) === undefined && before.fleet === null)
      printWarnings(job.context, [
        plain(
          `${host.name} does not get the secrets of group ${before.group}, which its own settings chose; set them with --allow-host ${before.name}, and pass --group ${before.group} for further hosts`,
        ),
      ])
  }
  const { id, name, group, zone, version } = await host.client.call('GET /v1/info')
  const added = before.fleet === null
  printStep(job, `${host.name}: ${added ? 'joined' : 'is a member already,'} as ${name} in group ${group}`)
  return { host: host.name, id, name, group, zone, version, added }
}

function printStep({ context }: Pick<Job, 'context'>, text: string): void {
  if (!context.json) context.say(plain(text))
}

/** Combines the failures into one error, with a line per host. The first failure determines the exit code. */
function failureOf({ failures }: Job, ...advice: readonly string[]): FleetError {
  const [first, ...more] = failures.map(({ host, error: { message } }) =>
    message.split(' ').some(word => word.replace(/^ssh:\/\/|[:;,]$/g, '') === host) ? message : `${host}: ${message}`,
  )
  const detail = { failed: failures.map(({ host }) => host), more: [...more, ...advice] }
  return new FleetError(failures[0]!.error.code, first!, { detail })
}
