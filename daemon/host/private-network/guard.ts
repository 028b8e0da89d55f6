// Keeps private apps closed while fleetd's table is missing. `nft flush ruleset` skips a table that a process owns, so
// an idle `nft`, which outlives the daemon, owns a second one. It drops new connections that the first has not seen.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError, sha256 } from '../../../protocol/index.ts'
import { GUARD_TABLE } from './rules.ts'
import { runTool, toolPath } from './tools.ts'

const SETTLE_MS = 10_000
const POLL_MS = 20
/** nft holds the writing end of its own input, and so never reads to the end of it. */
const OWNER = 'cat | nft --interactive 3>/proc/self/fd/0'

interface Owner {
  readonly processGroup: number
  readonly digest: string
}

/** The kernel deletes the table when its owner exits, so the process group that its comment names is never stale. */
async function currentOwner(): Promise<Owner | undefined> {
  const listing = await runTool('nft', ['list', 'table', ...GUARD_TABLE.split(' ')]).catch(() => '')
  const [, group, digest] = /flags owner\s+comment "process group (\d+), rules (\w+)"/.exec(listing) ?? []
  return digest === undefined ? undefined : { processGroup: Number(group), digest }
}

/** Returns false if that takes too long, or can no longer happen. */
async function untilOwnerIs(processGroup: number | undefined, isPossible = (): boolean => true): Promise<boolean> {
  for (
    const deadline = performance.now() + SETTLE_MS;
    performance.now() < deadline && isPossible();
    await sleep(POLL_MS)
  )
    if ((await currentOwner())?.processGroup === processGroup) return true
  return false
}

export async function removeGuard(): Promise<void> {
  const owner = await currentOwner()
  if (owner === undefined) return
  process.kill(-owner.processGroup, 'SIGKILL')
  if (!(await untilOwnerIs(undefined)))
    throw new FleetError('unavailable', `the table ${GUARD_TABLE} remains after its owner was killed`)
}

/** Only its owner can change the table, so other `chains` need a new owner. Call it while fleetd's table is loaded. */
export async function applyGuard(chains: string): Promise<void> {
  const digest = sha256(Buffer.from(chains)).slice(0, 16)
  if ((await currentOwner())?.digest === digest) return
  await removeGuard()
  const tableOf = (processGroup: number): string =>
    `table ${GUARD_TABLE} { flags owner; comment "process group ${processGroup}, rules ${digest}"; ${chains} }\n`
  // The owner has nowhere to report an error.
  await runTool('nft', ['--check', '-f', '-'], tableOf(0))
  const child = spawn('/bin/sh', ['-c', OWNER], {
    cwd: '/',
    env: { PATH: toolPath() },
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  await once(child, 'spawn')
  child.unref()
  child.stdin.on('error', () => undefined).end(tableOf(child.pid!))
  const isRunning = (): boolean => child.exitCode === null && child.signalCode === null
  if (await untilOwnerIs(child.pid, isRunning)) return
  if (isRunning()) process.kill(-child.pid!, 'SIGKILL')
  throw new FleetError('unavailable', `"nft --interactive" did not create the table ${GUARD_TABLE}`)
}
