// Starts programs, checks, hooks and handlers with only the descriptors that are meant for them.
//
// LevelDB opens its files without O_CLOEXEC, from threads of its own, and Node can neither set that flag nor close a
// descriptor in a child. So the child starts as a chain of three programs, each of which replaces the one before:
//
//   bash     joins the cgroup, and closes all other descriptors (dash cannot close those above 9)
//   setpriv  changes the user. If Node did that first, the user's other processes could steal a descriptor from bash
//   env      restores the environment variables. They are renamed until then, because LD_PRELOAD could otherwise
//            inject code into bash and setpriv, which run as root
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { inheritableDescriptors } from './descriptors.ts'

const BASH = '/bin/bash'
const SETPRIV = '/usr/bin/setpriv'
const PROBE_TIMEOUT_MS = 10_000
const DEFAULT_PATH = '/usr/bin:/bin'

export interface Launch {
  /** The program and its arguments. */
  readonly command: readonly string[]
  readonly env: NodeJS.ProcessEnv
  readonly cwd: string
  /** The user and group to run the program as. Defaults to the daemon's user. */
  readonly account?: { readonly uid: number; readonly gid: number } | undefined
  /** Stops the program from gaining privileges through setuid files, which a container may have left in FLEET_DATA. */
  readonly noNewPrivileges?: boolean | undefined
  /** Whether `account` may listen on ports below 1024, where the host allows that. */
  readonly lowPorts?: boolean | undefined
  /** The directory of the cgroup in which to start the program. Defaults to the daemon's cgroup. */
  readonly cgroup?: string | undefined
}

export type Stdio = readonly ('ignore' | 'pipe' | number)[]

/** Starts the process in its own session. Some errors, such as ENOMEM, are thrown; the rest are `error` events. */
export type Spawn = (stdio: Stdio) => ChildProcess

export class MissingProgramError extends Error {}

/** Returns a function that starts the program by this host's best available method. Rejects for a missing program. */
export async function prepareSpawn(launch: Launch): Promise<Spawn> {
  assertInstalled(launch)
  const choices = launch.lowPorts === true ? [launch, { ...launch, lowPorts: false }] : [launch]
  for (const choice of choices) if (await chainWorks(choice)) return stdio => spawnChain(choice, stdio)
  return stdio => spawnDirectly(launch, stdio)
}

/** Whether this host has the tools (bash, setpriv, env) to close a child's inherited file descriptors. */
export const canCloseDescriptors = (account: Launch['account']): Promise<boolean> =>
  chainWorks({ command: [], env: {}, cwd: '/', account })

/** Throws if the program does not exist. Without this check, the bash wrapper would just exit with code 127. */
function assertInstalled({ command: [program = ''], env, cwd }: Launch): void {
  const isPath = program.includes('/')
  const directories = isPath ? [''] : (env.PATH ?? DEFAULT_PATH).split(':')
  if (!directories.some(directory => existsSync(resolve(cwd, directory, program))))
    throw new MissingProgramError(`cannot find ${program}${isPath ? '' : ' in PATH'} (ENOENT)`)
}

function spawnChain(launch: Launch, stdio: Stdio): ChildProcess {
  const kept = stdio.flatMap((source, descriptor) => (descriptor < 3 || source !== 'ignore' ? [descriptor] : []))
  const closeOthers = `for n in /proc/self/fd/*; do n=\${n##*/}; case $n in ${kept.join('|')}) ;; *) eval "exec $n>&-"; esac; done`
  const variables = Object.entries(launch.env)
    .filter(([, value]) => value !== undefined)
    .map(([name, value], index) => [`FLEET_ENV_${index}`, `${name}=${value}`] as const)
  // Let `env -S` expand the variables, so that their values never appear in arguments, which all users can read.
  const restore = ['/usr/bin/env', '-S', ['-i', '--', ...variables.map(([name]) => `\${${name}}`)].join(' ')]
  // Start a program with "=" in its name through `nice`, because `env` would parse the name as an assignment.
  const command = launch.command[0]?.includes('=') ? ['/usr/bin/nice', '-n0', '--', ...launch.command] : launch.command
  const joinGroup = launch.cgroup === undefined ? '' : 'echo $$ >"$FLEET_CGROUP/cgroup.procs" || exit 125; '
  return spawn(
    BASH,
    ['--norc', '-c', `${joinGroup}${closeOthers}; exec "$@"`, BASH, ...changeUser(launch), ...restore, ...command],
    {
      cwd: launch.cwd,
      // Set HOME and SHELL, or bash would look up the user's account, which can hang on a directory service.
      env: { ...Object.fromEntries(variables), HOME: '/', SHELL: BASH, FLEET_CGROUP: launch.cgroup },
      stdio: [...stdio],
      detached: true,
    },
  )
}

function changeUser({ account, noNewPrivileges, lowPorts }: Launch): string[] {
  if (account === undefined) return []
  return [
    SETPRIV,
    `--reuid=${account.uid}`,
    `--regid=${account.gid}`,
    '--clear-groups',
    ...(noNewPrivileges === true ? ['--no-new-privs'] : []),
    ...(lowPorts === true ? ['--inh-caps=+net_bind_service', '--ambient-caps=+net_bind_service'] : []),
    '--',
  ]
}

/** The setpriv arguments for which `chainWorks` has succeeded. Failures are not cached, as they may be transient. */
const provenChains = new Set<string>()

/**
 * Tests starting a program through bash, setpriv and env. Returns false if one of them is missing, too old or from
 * BusyBox, or if the daemon lacks a capability.
 */
async function chainWorks(launch: Launch): Promise<boolean> {
  const key = changeUser(launch).join(' ')
  if (provenChains.has(key)) return true
  if (!existsSync(BASH)) return false
  try {
    const probe = { ...launch, command: [BASH, '--norc', '-c', ':'], env: { HOME: '/', SHELL: BASH }, cwd: '/' }
    const child = spawnChain({ ...probe, cgroup: undefined }, ['ignore', 'ignore', 'ignore'])
    const [code] = await once(child, 'exit', { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) })
    if (code === 0) provenChains.add(key)
    return code === 0
  } catch {
    return false
  }
}

/**
 * The fallback for hosts where `spawnChain` does not work. Lists the descriptors that the child would inherit, and
 * replaces each with /dev/null. A file that another thread opens between the listing and the fork still leaks.
 */
export function spawnDirectly(launch: Launch, stdio: Stdio): ChildProcess {
  const { command, env, cwd, account, noNewPrivileges, cgroup } = launch
  const isConfined = account !== undefined && noNewPrivileges === true && existsSync(SETPRIV)
  const [program = '', ...args] = [...(isConfined ? [SETPRIV, '--no-new-privs', '--'] : []), ...command]
  const nothing = openSync('/dev/null', 'r')
  try {
    const masked = [...stdio]
    for (const descriptor of inheritableDescriptors()) {
      while (masked.length <= descriptor) masked.push('ignore')
      if (descriptor >= 3 && masked[descriptor] === 'ignore') masked[descriptor] = nothing
    }
    const child = spawn(program, args, {
      cwd,
      env,
      uid: account?.uid,
      gid: account?.gid,
      stdio: masked,
      detached: true,
    })
    if (cgroup !== undefined && child.pid !== undefined) moveToGroup(child, cgroup)
    return child
  } finally {
    closeSync(nothing)
  }
}

/** Moves a running child into a cgroup. Any processes that it has already forked stay outside. */
function moveToGroup(child: ChildProcess, cgroup: string): void {
  try {
    writeFileSync(`${cgroup}/cgroup.procs`, `${child.pid}`)
  } catch (error) {
    child.kill('SIGKILL')
    throw error
  }
}
