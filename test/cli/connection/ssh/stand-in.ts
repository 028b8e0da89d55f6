import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import pino from 'pino'
import { type ApiHandlers, createApi } from '../../../../daemon/api/http/index.ts'
import { FleetError, type InviteToken, type Millis, parseToken } from '../../../../protocol/index.ts'
import { type Fake, fakeService, member } from '../../../daemon/api/http/fake/index.ts'
import { type Run, runFleetctl } from '../../../support/fleetctl.ts'

/** A fake `ssh` script. It runs the remote command locally, with system paths redirected to the host's directory. */
const SSH = `
printf %s "$*" >"$WORLD/logins/$$"
while [ "$1" != -- ]; do shift; done
export ROOT="$WORLD/hosts/$2"
[ -d "$ROOT" ] || { echo "ssh: connect to host $2 port 22: Connection refused" >&2; exit 255; }
echo "a greeting from the login shell"
export HOME="$ROOT" TMPDIR="$ROOT"
exec "\${LOGIN_SHELL:-sh}" -c "$(printf %s "$3" | sed -E "s#/(var/lib|usr/lib|usr/share|etc|run)/(fleetd|systemd)#$ROOT&#g")"`

/** Shell scripts that replace system commands. The fake `systemctl` fails if fleetd 0.0.1 is installed. */
const PROGRAMS = {
  ssh: SSH,
  id: 'if [ "$1" = -un ]; then echo admin; else cat "$ROOT/uid"; fi',
  sudo: `echo "sudo $1" >>"$ROOT/log"
    [ ! -e "$ROOT/needs-password" ] || { echo "sudo: a password is required" >&2; exit 1; }; shift; exec "$@"`,
  systemctl: `echo "systemctl $1" >>"$ROOT/log"
    [ "$(cat "$ROOT/version")" != 0.0.1 ] || { echo "Job for fleetd.service failed" >&2; exit 1; }`,
  journalctl: 'true',
  getconf: 'cat "$ROOT/libc"',
  // With an engine, `host add` leaves this machine's package manager alone.
  podman: 'true',
  'dpkg-query': '[ "$2" != dpkg ] || exit 0; [ -e "$ROOT/version" ] && echo "installed $(cat "$ROOT/version")"',
  'dpkg-deb': 'sed -n "s/^$3: //p" "$2"',
  dpkg: `[ "$1" != --print-architecture ] || exec echo amd64
    [ ! -e "$ROOT/full" ] || { echo "dpkg: error: No space left on device" >&2; exit 1; }
    for file; do :; done; echo "dpkg install" >>"$ROOT/log"; dpkg-deb --field "$file" Version >"$ROOT/version"`,
}

export interface StandInHost {
  readonly root: string
  readonly fake: Fake
  /** The invite tokens that this host's daemon has received. */
  readonly tokens: InviteToken[]
  /** Returns the privileged commands that have run on this host. */
  log(): string[]
}

const linesOf = (file: string): string[] => (existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n') : [])

/**
 * Creates a test workstation with a fake ssh. Each remote host is a directory with a fake daemon, and fleetctl runs
 * in-process.
 */
export function standInWorld() {
  const dir = mkdtempSync(join(tmpdir(), 'fleetctl-ssh-'))
  const apis: ReturnType<typeof createApi>[] = []
  const fakes: Fake[] = []
  for (const name of ['bin', 'logins']) mkdirSync(join(dir, name))
  /** Lists the PIDs of all ssh runs. Each run logs to a file named by its PID, so concurrent logs cannot interleave. */
  const pids = (): number[] =>
    readdirSync(join(dir, 'logins'))
      .map(Number)
      .sort((a, b) => a - b)
  symlinkSync(process.execPath, join(dir, 'bin/node'))
  for (const [name, script] of Object.entries(PROGRAMS))
    writeFileSync(join(dir, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })

  /**
   * Points fleetctl at the test directory if no context is selected, so that tests never use this machine's real
   * socket.
   */
  const ownDaemon = (): NodeJS.ProcessEnv =>
    linesOf(join(dir, '.config/fleetctl/contexts.json')).some(line => line.includes('"current"'))
      ? {}
      : { FLEETD_DATA_DIR: dir }
  const cutOff = new Set<Fake>()
  const reaches = (a: Fake, b: Fake): boolean => a === b || !(cutOff.has(a) || cutOff.has(b))
  const membersWith = (own: Fake) =>
    fakes
      .filter(each => each.authority?.fleet === own.authority?.fleet && reaches(own, each))
      .map(({ id }) => member('node', { id, features: ['invites'] }))

  return {
    dir,
    /** Daemons that are reachable over SSH but not by their peers. */
    cutOff,
    /** Returns the command line of every ssh run so far. */
    logins: (): string[] => pids().map(pid => readFileSync(join(dir, 'logins', String(pid)), 'utf8')),
    pids,
    async host(name: string, overrides: Partial<ApiHandlers> = {}): Promise<StandInHost> {
      const root = join(dir, 'hosts', name)
      const socket = join(root, 'var/lib/fleetd/fleetd.sock')
      mkdirSync(dirname(socket), { recursive: true })
      mkdirSync(join(root, 'run/systemd/system'), { recursive: true })
      writeFileSync(join(root, 'uid'), '0')
      writeFileSync(join(root, 'libc'), 'glibc 2.36')
      const fake = fakeService()
      const tokens: InviteToken[] = []
      const keep = (body: object) => 'token' in body && tokens.push(parseToken(`${body.token}`, Date.now() as Millis))
      const handlers: ApiHandlers = {
        ...fake.handlers,
        'GET /v1/members': () => ({ members: membersWith(fake) }),
        'POST /v1/claim': (request, signal) => {
          keep(request.body)
          return fake.handlers['POST /v1/claim'](request, signal)
        },
        'POST /v1/join': async (request, signal) => {
          keep(request.body)
          const joined = await fake.handlers['POST /v1/join'](request, signal)
          if (cutOff.has(fake)) throw new FleetError('unavailable', 'no member answered')
          return joined
        },
        ...overrides,
      }
      const api = createApi({ handlers, log: pino({ level: 'silent' }) })
      apis.push(api)
      fakes.push(fake)
      await api.listen(`unix:${socket}`)
      return { root, fake, tokens, log: () => linesOf(join(root, 'log')) }
    },
    deb(version: string, name = `fleetd_${version}_amd64.deb`): string {
      writeFileSync(join(dir, name), `!<arch>\ndebian-binary\nPackage: fleetd\nVersion: ${version}\n`)
      return join(dir, name)
    },
    ctl: (args: readonly string[], env: NodeJS.ProcessEnv = {}, signal?: AbortSignal): Promise<Run> =>
      runFleetctl(args, {
        env: { PATH: `${join(dir, 'bin')}:/usr/bin:/bin`, HOME: dir, WORLD: dir, ...ownDaemon(), ...env },
        signal,
      }),
    async close(): Promise<void> {
      await Promise.all(apis.map(api => api.close()))
      rmSync(dir, { recursive: true, force: true })
    },
  }
}

export type World = ReturnType<typeof standInWorld>

export function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}
