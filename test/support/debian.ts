import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
} from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import type { Need } from './needs.ts'
import { eventually } from './wait.ts'

// Boots a minimal Debian 12 guest in separate namespaces, so that packages can be tested without touching this machine.
// The guest has its own systemd and sshd, but no Node. D-Bus and procps are installed only for the tests, and libatomic
// so that dpkg can install the package without a mirror.

const SUITE = 'bookworm'
const PACKAGES = 'systemd,openssh-server,dbus,procps,libatomic1'

export const DEBIAN_NEEDS: readonly Need[] = [
  ...['root', 'debootstrap', 'dpkg-deb', 'unshare', 'nsenter', 'ip'],
  { name: 'a cgroup2 file system', isMet: () => controlGroups() !== undefined },
]

export interface Debian {
  /** The path of the guest's root directory on this machine. */
  readonly root: string
  /** Returns the PID of the guest's systemd, as seen from this machine. */
  pid(): string
  /** Runs a command in the guest and returns its output. On failure, throws with stdout and stderr. */
  run(command: string, ...args: readonly string[]): string
  /** Like `run`, but returns the exit code instead of throwing. */
  attempt(command: string, ...args: readonly string[]): { readonly code: number; readonly output: string }
  /** Runs a shell command in the guest asynchronously. Rejects if the command fails. */
  shell(command: string): Promise<string>
  /** Shuts down cleanly through systemd, and boots the same files again. */
  reboot(how?: 'reboot' | 'poweroff'): Promise<void>
  /** Kills all the guest's processes and removes its files. */
  close(): Promise<void>
}

/**
 * Installs and boots a fresh Debian guest. The first call on a machine spends minutes downloading Debian; later calls
 * use a cached copy.
 */
export async function bootDebian(): Promise<Debian> {
  const base = installed()
  const root = mkdtempSync(join(tmpdir(), 'fleetd-debian-'))
  execFileSync('tar', ['-xf', base, '-C', root])
  const group = join(controlGroups()!, basename(root))
  let said = ''
  const powerOn = () => {
    const child = spawn('sh', [join(import.meta.dirname, 'boot.sh'), root, group], {
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    for (const stream of [child.stdout, child.stderr]) stream.on('data', chunk => (said += String(chunk)))
    return { machine: child, ended: new Promise<void>(done => child.once('exit', () => done())) }
  }
  let { machine, ended } = powerOn()
  const end = (): void => void machine.kill('SIGKILL')
  process.once('exit', end)

  const first = (): string =>
    readFileSync(`/proc/${machine.pid}/task/${machine.pid}/children`, 'utf8').trim().split(' ')[0]!
  const enter = (): string[] => {
    const inside = ['--target', first(), '--mount', '--uts', '--ipc', '--net', '--pid', '--cgroup', '--root', '--wd']
    const env = [
      'env',
      '-i',
      'PATH=/usr/sbin:/usr/bin:/sbin:/bin',
      'HOME=/root',
      'LC_ALL=C.UTF-8',
      'DEBIAN_FRONTEND=noninteractive',
    ]
    return [...inside, ...env]
  }
  const attempt = (command: string, ...args: readonly string[]): { code: number; output: string } => {
    const { status, stdout, stderr } = spawnSync('nsenter', [...enter(), command, ...args], { encoding: 'utf8' })
    return { code: status ?? 1, output: stdout + stderr }
  }
  // Accept "degraded": the unit that loads kernel modules fails in a container.
  const untilBooted = () =>
    eventually(
      'Debian to have booted',
      () => /^(running|degraded)/.test(attempt('systemctl', 'is-system-running').output),
      {
        seconds: 120,
        seen: () => said,
      },
    )
  const debian: Debian = {
    root,
    pid: first,
    attempt,
    run(command, ...args) {
      const { code, output } = attempt(command, ...args)
      if (code !== 0) throw new Error(`${command} ${args.join(' ')} exited with ${code}: ${output}`)
      return output
    },
    shell: command =>
      new Promise((done, fail) =>
        execFile('nsenter', [...enter(), 'sh', '-ec', `cd; ${command}`], (error, stdout, stderr) =>
          error === null ? done(stdout + stderr) : fail(new Error(`${command} failed: ${stdout}${stderr}`)),
        ).stdin?.end(),
      ),
    async reboot(how = 'reboot') {
      // Guard against rebooting the real machine: the target systemd must be in a different PID namespace.
      if (readlinkSync(`/proc/${first()}/ns/pid`) === readlinkSync('/proc/self/ns/pid'))
        throw new Error('refusing to reboot: the Debian has no PID namespace of its own')
      debian.run('systemctl', '--no-block', 'start', `${how}.target`)
      await ended
      await eventually('its processes to be gone', () => removeGroup(group))
      ;({ machine, ended } = powerOn())
      await eventually('its first process', () => first() !== '')
      await untilBooted()
    },
    async close() {
      end()
      await ended
      process.off('exit', end)
      await eventually('its processes to be gone', () => removeGroup(group))
      rmSync(root, { recursive: true, force: true })
    },
  }
  await untilBooted()
  return debian
}

/** Returns the path of a tar file of the Debian root file system, which is built on first use and cached. */
export function installed(): string {
  const cache = resolve(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'fleetd-test')
  const base = join(cache, `${SUITE}-${PACKAGES}.tar`)
  if (existsSync(base)) return base
  mkdirSync(cache, { recursive: true })
  const tree = mkdtempSync(join(cache, 'making-'))
  try {
    execFileSync('debootstrap', ['--variant=minbase', `--include=${PACKAGES}`, SUITE, tree, ...mirror()], {
      maxBuffer: 2 ** 24,
    })
    chmodSync(tree, 0o755)
    execFileSync('tar', ['-cf', `${tree}.tar`, '-C', tree, '.'])
    renameSync(`${tree}.tar`, base)
    return base
  } finally {
    rmSync(tree, { recursive: true, force: true })
  }
}

/** Returns the mirror that this machine's apt uses. If none is found, debootstrap uses its default mirror. */
function mirror(): string[] {
  const said = spawnSync('apt-get', ['indextargets', '--format', '$(REPO_URI)', 'Created-By: Packages'], {
    encoding: 'utf8',
  })
  const found = said.stdout?.split('\n').find(uri => /\/debian\/?$/.test(uri))
  return found === undefined ? [] : [found]
}

/** The cgroup v2 mount point, in the unified or the hybrid layout. */
export function controlGroups(): string | undefined {
  return ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'].find(path => existsSync(join(path, 'cgroup.procs')))
}

/** Removes a cgroup and its descendants. Returns false if any of them still has processes. */
export function removeGroup(group: string): boolean {
  for (const entry of readdirSync(group, { withFileTypes: true }))
    if (entry.isDirectory() && !removeGroup(join(group, entry.name))) return false
  try {
    rmdirSync(group)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EBUSY') return false
    throw error
  }
}
