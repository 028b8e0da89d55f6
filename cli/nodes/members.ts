// Commands that list members or change this node's membership.

import { readFileSync } from 'node:fs'
import { setTimeout as wait } from 'node:timers/promises'
import type { MembersResult, MemberView, Result } from '../../protocol/api/index.ts'
import { FleetError, toFleetError } from '../../protocol/errors.ts'
import { completeAddress, PEER_PORT } from '../../protocol/input/address.ts'
import type { Condition, PatternFilter } from '../../protocol/patterns/index.ts'
import type { Context } from '../context.ts'
import { fields } from '../output/table.ts'
import { plain, short, stamp } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { voteWarnings } from '../rollouts/quorum.ts'
import { VERSION } from '../version.ts'
import { distance, isOnlyStarting, membersTable } from './members-table.ts'

interface MembersOptions {
  readonly status?: readonly string[]
  readonly name?: string
  readonly tag?: Readonly<Record<string, string>>
  readonly group?: string
  readonly zone?: string
  readonly watch?: true
  readonly sort?: 'name' | 'rtt'
}

const WATCH_INTERVAL_MS = 1_000

export async function members(context: Context, options: MembersOptions): Promise<void> {
  const filter = await filterOf(options)
  const read = async (): Promise<MembersResult> => {
    const { members } = await context.client.call('GET /v1/members')
    return { members: (await filter(members, context.signal)).toSorted(ORDER[options.sort ?? 'name']) }
  }
  if (options.watch !== true) {
    const members = await read()
    context.show(members, () => membersTable(context, members.members, options.sort))
    const hasFailing = members.members.some(member => member.health === 'failing' && !isOnlyStarting(member))
    if (context.options.wide !== true && hasFailing)
      context.hint('See which apps are failing, and why, with: fleetctl status')
    return
  }
  let shown = ''
  while (!context.signal.aborted) {
    const members = await read()
    const now = context.json ? JSON.stringify(members) : membersTable(context, members.members, options.sort)
    if (now !== shown) {
      if (context.live) context.terminal.stdout.write('\x1b[H\x1b[2J')
      context.print(now + (context.json || context.live ? '' : '\n'))
    }
    shown = now
    await wait(WATCH_INTERVAL_MS, undefined, { signal: context.signal })
  }
}

const byName = (a: MemberView, b: MemberView): number => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)
const ORDER = {
  name: byName,
  /** Nearest first. Members with no known round-trip time, including this node, come last. */
  rtt: (a: MemberView, b: MemberView): number => {
    const [near, far] = [distance(a) ?? Number.MAX_VALUE, distance(b) ?? Number.MAX_VALUE]
    return near - far || byName(a, b)
  },
} as const

async function filterOf({ status, name, tag, group, zone }: MembersOptions): Promise<PatternFilter<MemberView>> {
  const passes = (member: MemberView): boolean =>
    (status === undefined || status.includes(member.status)) &&
    (group === undefined || member.group === group) &&
    (zone === undefined || member.zone === zone)
  if (name === undefined && tag === undefined) return async members => members.filter(passes)
  const { compileFilter, tagConditions } = await import('../../protocol/patterns/index.ts')
  const byName: Condition<MemberView>[] = name === undefined ? [] : [[name, member => member.name]]
  const filter = await compileFilter([...byName, ...tagConditions<MemberView>(tag ?? {})])
  return (members, signal) => filter(members.filter(passes), signal)
}

export async function rtt(context: Context, from: string, to: string | undefined): Promise<void> {
  const rtt = await context.client.call('GET /v1/rtt', { query: { from, to } })
  context.show(
    rtt,
    () =>
      `${plain(rtt.from.name)} <-> ${plain(rtt.to.name)}: ${rtt.rttMs.toFixed(1)} ms (${rtt.measured ? 'measured' : 'estimated'})`,
  )
}

export async function info(context: Context): Promise<void> {
  const info = await context.client.call('GET /v1/info')
  context.show(info, () =>
    fields(context, [
      ['id', info.id],
      ['name', info.name],
      ['fleet', info.fleet ?? 'none yet; make one with "fleetctl init" or join one with "fleetctl join TOKEN"'],
      ['class', info.class],
      ['zone', info.zone],
      ['group', info.group],
      [
        'tags',
        Object.entries(info.tags)
          .map(([key, value]) => `${key}=${value}`)
          .join(' '),
      ],
      ['taint', info.taint.join(' ') || 'none'],
      ['services', info.services.map(({ name, port, health }) => `${name}:${port} (${health})`).join(' ')],
      ['addresses', info.addresses.join(' ')],
      ['api', info.api.join(' ')],
      ...(info.apiFingerprint === undefined ? [] : [['fingerprint', info.apiFingerprint] as const]),
      ['data', info.dataDir],
      ['version', info.version],
      ['pid', String(info.pid)],
      ['started', `${stamp(info.startedAt)}, epoch ${info.epoch}`],
    ]),
  )
}

interface TagsOptions {
  readonly set?: Readonly<Record<string, string>>
  readonly delete?: readonly string[]
}

export async function tags(context: Context, options: TagsOptions): Promise<void> {
  const { client } = context
  const contested = (options.delete ?? []).filter(key => Object.hasOwn(options.set ?? {}, key))
  printWarnings(
    context,
    contested.map(key => plain(`tag ${key} is both set and deleted; --delete takes precedence`)),
  )
  const { tags } =
    options.set === undefined && options.delete === undefined
      ? await client.call('GET /v1/info')
      : await client.call('POST /v1/tags', { body: { set: { ...options.set }, delete: [...(options.delete ?? [])] } })
  context.show(
    { tags },
    () =>
      Object.entries(tags)
        .map(([key, value]) => plain(`${key}=${value}`))
        .join('\n') || 'no tags',
  )
}

export async function join(context: Context, targets: readonly string[]): Promise<number> {
  const tokens = targets.map(target => target.trim()).filter(target => target.startsWith('fleet1.'))
  if (tokens.length > 0 && targets.length > 1)
    throw new FleetError('bad-input', 'give either one invite token or a list of addresses, not both')
  const [token] = tokens
  const body =
    token === undefined ? { addresses: targets.map(text => completeAddress(text, { port: PEER_PORT })) } : { token }
  const joined = await context.client.call('POST /v1/join', { body })
  context.show(joined, () =>
    [
      `member of fleet ${short(joined.fleet)}; reached: ${joined.reached.join(', ') || 'none yet'}`,
      ...joined.failed.map(({ address, reason }) => `  ${address}: ${reason}; retrying`),
    ].join('\n'),
  )
  return joined.reached.length === 0 && joined.failed.length > 0 ? 1 : 0
}

/** How often to check whether the daemon has exited, and the longest that its shutdown can take. */
const EXIT_POLL_MS = 100
const MAX_SHUTDOWN_MS = 185_000
const PROGRESS_EVERY_MS = 10_000

type LeaveResult = Result<'POST /v1/leave'>

const isUnfinished = ({ moving, handingOff }: LeaveResult): boolean => moving !== undefined || handingOff === true

/** Throws if a move fails, and the host then stays. */
async function untilDataHasMoved({ client, json, say }: Context, keepData: true | undefined): Promise<LeaveResult> {
  for (let said = '', saidAt = 0; ;) {
    const result = await client.call('POST /v1/leave', { query: { keepData: keepData && 'true' } })
    if (result.progress === undefined) return result
    const line = plain(`moving ${result.moving?.join(', ')}: ${result.progress}`)
    const isNews =
      line.split(' (')[0] !== said.split(' (')[0] || (line !== said && Date.now() - saidAt > PROGRESS_EVERY_MS)
    if (json || !isNews || result.progress === 'waiting') continue
    say(line)
    ;[said, saidAt] = [line, Date.now()]
  }
}

/**
 * Asks the daemon to leave, and repeats the request until the daemon has the outcome, since it answers each one within
 * seconds. Returns the last answer if the daemon stops first.
 */
async function requestLeave(context: Context, keepData: true | undefined): Promise<LeaveResult> {
  const { client, signal, hint } = context
  let result = await untilDataHasMoved(context, keepData)
  if (result.moving !== undefined)
    hint(`waiting up to a minute for other hosts to take over ${result.moving.join(', ')}`)
  try {
    for (const until = Date.now() + MAX_SHUTDOWN_MS; isUnfinished(result) && Date.now() < until;)
      result = await client.call('POST /v1/leave', { query: {} })
  } catch {
    signal.throwIfAborted()
  }
  return result
}

/** Returns 1 if the data directory may still hold a vote that other members need. */
export async function leave(context: Context, { keepData }: { readonly keepData?: true }): Promise<number> {
  const { client, signal } = context
  const { pid } = await client.call('GET /v1/info')
  const votes = await requestLeave(context, keepData)
  context.show({ left: true, ...votes }, () =>
    ['this node has left the fleet; its daemon is stopping', ...voteWarnings(votes)].join('\n'),
  )
  if (votes.keptData !== undefined && votes.lastMember !== true)
    printWarnings(context, [
      plain(`the data of ${votes.keptData.join(', ')} has not moved to another host; keep this host's disk`),
    ])
  const code = isUnfinished(votes) || (votes.keptVotes !== undefined && votes.lastMember !== true) ? 1 : 0
  if (!client.address.startsWith('unix:') || !canWaitFor(pid)) return code
  context.hint('waiting for the daemon and its programs to exit')
  // Wait for the daemon to exit, because a script's next step may delete the data directory.
  for (const until = Date.now() + MAX_SHUTDOWN_MS; isFleetd(pid) && Date.now() < until;)
    await wait(EXIT_POLL_MS, undefined, { signal })
  return code
}

const readProc = (pid: number, file: string): string => {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8')
  } catch {
    return ''
  }
}
/**
 * Whether `pid` is a fleetd process on this machine. A remote or containerized daemon reports a pid that may belong to
 * an unrelated local process.
 */
const isFleetd = (pid: number): boolean => readProc(pid, 'cmdline').includes('fleetd')
/**
 * Whether fleetctl can wait for the daemon to exit. False if the daemon is the main process of the container that
 * fleetctl runs in, because the daemon's exit would kill fleetctl.
 */
function canWaitFor(pid: number): boolean {
  const parent = /\) \S (\d+) /.exec(readProc(pid, 'stat'))?.[1]
  const isOfInit = pid === 1 || parent === '1'
  return isFleetd(pid) && (!isOfInit || /^(systemd|init)\n$/.test(readProc(1, 'comm')))
}

export async function forceLeave(
  context: Context,
  node: string,
  { prune = false }: { prune?: boolean },
): Promise<void> {
  await context.client.call('POST /v1/force-leave', { body: { node, prune } })
  context.show({ node, prune }, () =>
    plain(prune ? `removed ${node} from the member list; it will rejoin if it is alive` : `marked ${node} as left`),
  )
}

export async function version(context: Context): Promise<void> {
  try {
    const fleetd = await context.client.call('GET /v1/version')
    context.show({ fleetctl: VERSION, fleetd: fleetd.version, api: fleetd.api, node: fleetd.node }, () =>
      [`fleetctl ${VERSION}`, `fleetd   ${fleetd.version} (API v${fleetd.api}, Node ${fleetd.node})`].join('\n'),
    )
    return
  } catch (error) {
    // Print fleetctl's own version even if no daemon answers.
    context.show({ fleetctl: VERSION, fleetd: null }, () => `fleetctl ${VERSION}`)
    throw error
  }
}

/**
 * Runs `fleetctl shutdown`. Exits with 1 if a drain hook failed or a program could not be stopped; the daemon stops
 * regardless.
 */
export async function shutdown(context: Context): Promise<number> {
  const { client } = context
  // First check that the daemon responds. The shutdown stream has no timeout, so a hung daemon would block a reboot.
  const { version } = await client.call('GET /v1/version')
  const result = await client
    .stream('POST /v1/shutdown', {}, ({ step }) => context.hint(plain(step)))
    .catch((error: unknown) => {
      if (toFleetError(error).code !== 'not-found') throw error
      throw new FleetError(
        'refused',
        `the running fleetd ${version} is too old for "fleetctl shutdown"; restart the daemon after upgrading it, or use "fleetctl node drain"`,
      )
    })
  for (const problem of result.problems) context.terminal.stderr.write(plain(`fleetctl: shutdown: ${problem}`) + '\n')
  context.show(
    result,
    () => 'this host is out of service and its daemon is stopping; start fleetd to return it to service',
  )
  return result.problems.length === 0 ? 0 : 1
}
