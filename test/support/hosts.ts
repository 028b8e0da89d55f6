import { execFile, spawn } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createWorld } from './netns.ts'
import { eventually } from './wait.ts'

// Simulated hosts for running commands from the documentation unchanged. Each is a set of namespaces on one LAN, with
// its own hostname, processes, home, /etc, /run, /var/lib and /var/tmp, and with fleetd, fleetctl and Node on the PATH.

const ROOT = resolve(import.meta.dirname, '../..')

export interface Computer {
  readonly name: string
  readonly home: string
  /** Runs a shell command on this host, and returns its combined output and exit code. */
  type(line: string): Promise<{ readonly code: number; readonly output: string }>
  /** Returns a shell command that runs `line` on this simulated host from outside, with the caller's TERM. */
  commandLine(line: string): string
  /** Starts a daemon in the background, and resolves once it is ready. */
  daemon(line: string): Promise<void>
  /** Plugs in or unplugs the host's network cable. */
  cable(state: 'up' | 'down'): void
  /** Kills all the host's processes, and keeps its files. */
  powerOff(): Promise<void>
}

export interface Office {
  readonly computers: ReadonlyMap<string, Computer>
  close(): void
}

/**
 * Returns the script that sets up a host from inside its namespaces. The host has no name server, and finds the other
 * hosts in /etc/hosts.
 */
const bootScript = (dir: string, name: string, hostsFile: string): string => `
  hostname ${name}
  for path in /run /media /var/tmp; do mount -t tmpfs none $path; done
  mkdir /run/upper /run/work /media/usb
  mount --bind ${dir}/${name}/var-lib /var/lib
  mount --bind ${dir}/usb /media/usb
  mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
  rm -f /etc/hosts /etc/resolv.conf
  printf '127.0.0.1 localhost\\n${hostsFile}\\n' > /etc/hosts
  echo nameserver 127.0.0.1 > /etc/resolv.conf
  # A new sysfs shows the host's own interfaces, but would hide the cgroups that podman needs.
  mkdir /run/cgroup
  mount --rbind /sys/fs/cgroup /run/cgroup
  mount -t sysfs sysfs /sys
  mount --move /run/cgroup /sys/fs/cgroup
  echo up
  # The waiting shell reaps orphans, as an init does.
  while :; do sleep infinity || :; done 2>&-`

/** Creates the named hosts, with IP addresses starting at `network`.10. They share one USB drive, /media/usb. */
export async function office(names: readonly string[], network = '192.0.2'): Promise<Office> {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-office-'))
  const bin = join(dir, 'bin')
  for (const path of [join(dir, 'usb'), bin]) mkdirSync(path)
  for (const program of ['fleetd', 'fleetctl']) symlinkSync(join(ROOT, `dist/${program}.js`), join(bin, program))
  symlinkSync(process.execPath, join(bin, 'node'))
  const world = createWorld()
  const lan = world.lan()
  const hostsFile = names.map((name, index) => `${network}.${10 + index} ${name}`).join('\n')
  const computers = new Map<string, Computer>()
  const inits: { kill(signal: 'SIGKILL'): boolean }[] = []

  for (const [index, name] of names.entries()) {
    const host = world.host(name)
    host.plug(lan, 'eth0', [`${network}.${10 + index}/24`])
    // Add a default route, so that multicast and other off-subnet traffic goes out over the LAN.
    host.run('ip', 'route', 'add', 'default', 'dev', 'eth0')
    const [home, state] = [join(dir, name, 'home'), join(dir, name, 'var-lib')]
    for (const path of [home, state]) mkdirSync(path, { recursive: true })
    chmodSync(home, 0o700)
    const within = ['unshare', '--mount', '--pid', '--uts', '--fork', '--kill-child', '--mount-proc']
    const args = [`--net=/run/netns/${host.space}`, ...within, 'sh', '-ec', bootScript(dir, name, hostsFile)]
    const init = spawn('nsenter', args, { stdio: ['ignore', 'pipe', 'inherit'] })
    inits.push(init)
    await new Promise<void>((done, fail) => {
      init.stdout.once('data', () => done())
      init.once('exit', code => fail(new Error(`${name} did not come up: exit code ${code}`)))
    })
    const first = readFileSync(`/proc/${init.pid}/task/${init.pid}/children`, 'utf8').trim().split(' ')[0]!
    const shell = ['--target', first, '--mount', '--pid', '--uts', '--net', `--wdns=${home}`, 'env', '-i']
    const path = `PATH=${bin}:/usr/sbin:/usr/bin:/sbin:/bin`
    const env = [path, `HOME=${home}`, 'LC_ALL=C.UTF-8', 'bash', '-o', 'pipefail', '-ec']
    const type: Computer['type'] = line =>
      new Promise(done => {
        const settings = { timeout: 290_000, maxBuffer: 64 * 1024 * 1024 }
        execFile('nsenter', [...shell, ...env, `exec 2>&1\n${line}`], settings, (error, stdout, stderr) => {
          const code = error === null ? 0 : typeof error.code === 'number' ? error.code : -1
          done({ code, output: stdout + stderr })
        })
      })
    computers.set(name, {
      name,
      home,
      type,
      commandLine: line => `nsenter ${shell.join(' ')} TERM=$TERM ${env.join(' ')} '${line}'`,
      async daemon(line) {
        const daemon = spawn('nsenter', [...shell, ...env, `exec ${line}`], { stdio: ['ignore', 'pipe', 'pipe'] })
        let said = ''
        for (const stream of [daemon.stdout, daemon.stderr])
          stream.on('data', chunk => {
            said += String(chunk)
          })
        let ended: number | null | undefined
        daemon.once('exit', code => {
          ended = code
        })
        await eventually(
          `"${line}" to be ready`,
          () => {
            if (ended !== undefined && !said.includes('fleetd ready')) throw new Error(`it ended with ${ended}`)
            return said.includes('fleetd ready')
          },
          { seen: () => said.slice(-2000) },
        )
      },
      cable: state => host.cable('eth0', state),
      async powerOff() {
        // Kill every process except the namespace's PID 1, which ignores signals from inside the namespace.
        await type('kill -KILL -1 || true')
      },
    })
  }
  return {
    computers,
    close() {
      for (const init of inits) init.kill('SIGKILL')
      world.close()
      rmSync(dir, { recursive: true, force: true })
    },
  }
}
