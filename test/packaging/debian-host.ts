// Utilities for testing the Debian package on a booted Debian guest.
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { Debian } from '../support/debian.ts'

export const SET_MODE = '/usr/share/fleetd/set-mode'

export function put(debian: Debian, path: string, content: string | Buffer, mode = 0o644): void {
  mkdirSync(dirname(join(debian.root, path)), { recursive: true })
  writeFileSync(join(debian.root, path), content, { mode })
}

/** Installs a package in the guest. Fails if dpkg asks a question. */
export function installDeb(debian: Debian, file: string, ...flags: string[]): void {
  copyFileSync(file, join(debian.root, 'root', basename(file)))
  debian.run('dpkg', ...flags, '-i', `/root/${basename(file)}`)
}

/**
 * Puts Debian packages into the guest's apt cache. The host's apt downloads them, because the guest has no network. It
 * leaves out recommended packages: Docker's include AppArmor, which would load profiles into this machine's kernel.
 */
export function downloadFromMirror(debian: Debian, ...packages: string[]): void {
  const settings = [
    `Dir::State "${debian.root}/var/lib/apt";`,
    `Dir::State::status "${debian.root}/var/lib/dpkg/status";`,
    `Dir::Cache "${debian.root}/var/cache/apt";`,
    `Dir::Etc::SourceList "${debian.root}/etc/apt/sources.list";`,
    `Dir::Etc::SourceParts "${debian.root}/etc/apt/sources.list.d";`,
    `Dir::Etc::TrustedParts "${debian.root}/etc/apt/trusted.gpg.d";`,
    // Disable the host's apt update hooks, which would modify the host.
    '#clear APT::Update;',
  ]
  put(debian, 'root/apt.conf', `${settings.join('\n')}\n`)
  const apt = (...args: string[]) =>
    execFileSync('apt-get', ['-c', join(debian.root, 'root/apt.conf'), '-qq', ...args], { stdio: 'pipe' })
  apt('update')
  apt('install', '--download-only', '--no-install-recommends', ...packages)
}

export function installFromMirror(debian: Debian, ...packages: string[]): void {
  downloadFromMirror(debian, ...packages)
  debian.run('apt-get', '-qq', 'install', '--no-download', '--no-install-recommends', ...packages)
}

/** The only settings of podman that differ from its defaults. Docker needs none. */
export const CONTAINERS_CONF = `[containers]
# The guest has no cgroup controllers.
pids_limit = 0
[engine]
# crun raises RLIMIT_MEMLOCK, which needs CAP_SYS_RESOURCE. Sandboxed CI machines lack that.
runtime = "runc"
`

export function installEngine(debian: Debian, engine: 'podman' | 'docker'): void {
  if (engine === 'docker') return installFromMirror(debian, 'docker.io')
  put(debian, 'etc/containers/containers.conf', CONTAINERS_CONF)
  installFromMirror(debian, 'podman', 'runc', 'iptables')
}

export const fleetctlJson = <T>(debian: Debian, ...args: string[]): T =>
  JSON.parse(debian.run('fleetctl', '--format', 'json', ...args)) as T

export const unitProperty = (debian: Debian, name: string): string =>
  debian.run('systemctl', 'show', '--value', '--property', name, 'fleetd').trim()

/** Returns the pids of the guest's processes whose command line matches `pattern`. */
export const pidsOf = (debian: Debian, pattern: string): string[] =>
  debian.attempt('pgrep', '-f', pattern).output.split('\n').filter(Boolean)

/** Returns the pid of the daemon itself, not of its launcher. */
export const daemonPid = (debian: Debian): string =>
  debian.run('cat', '/var/lib/fleetd/fleetd.pid').trim().split(' ')[0]!

export const userOf = (debian: Debian, pid: string): string => debian.run('ps', '-o', 'user=', '-p', pid).trim()

/** The response body of `GET /` on a loopback port of the guest. */
export function served(debian: Debian, port: number): string {
  const get = `exec 3<>/dev/tcp/127.0.0.1/${port} && printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3 && cat <&3`
  return debian.run('bash', '-c', get).split('\r\n\r\n')[1] ?? ''
}
