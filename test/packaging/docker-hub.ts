// A stand-in for Docker Hub that only one guest can reach and trusts: Debian's docker-registry, on the guest's loopback.
import { execFile, spawn } from 'node:child_process'
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Debian } from '../support/debian.ts'
import type { Need } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { put } from './debian-host.ts'

export const DOCKER_HUB_NEEDS: readonly Need[] = ['docker-registry', 'skopeo', 'openssl', 'curl']

const NAME = 'registry-1.docker.io'

export interface DockerHub {
  /** The shell command that makes Node trust the registry. */
  readonly trust: string
  /** Copies an image, named as skopeo names it, to a repository such as `library/nginx:1`. */
  push(source: string, name: string): Promise<void>
  close(): void
}

export async function startDockerHub(guest: Debian): Promise<DockerHub> {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-hub-'))
  const inGuest = ['--target', guest.pid(), '--net']
  const run = (line: string) => promisify(execFile)('nsenter', [...inGuest, ...line.split(' ')])
  const [certificate, key, config] = ['hub.crt', 'hub.key', 'config.json'].map(name => join(dir, name))
  await run(
    `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${NAME} ` +
      `-addext subjectAltName=DNS:${NAME} -out ${certificate} -keyout ${key}`,
  )
  put(guest, 'etc/hub.crt', readFileSync(certificate))
  appendFileSync(join(guest.root, 'etc/hosts'), `127.0.0.1 ${NAME}\n`)
  const http = { addr: '127.0.0.1:443', tls: { certificate, key } }
  writeFileSync(config, JSON.stringify({ version: '0.1', storage: { filesystem: { rootdirectory: dir } }, http }))
  const registry = spawn('nsenter', [...inGuest, 'docker-registry', 'serve', config], { stdio: 'ignore' })
  await eventually('the registry to answer', () => run('curl --fail --insecure --noproxy * https://127.0.0.1/v2/'))
  return {
    trust: 'export NODE_EXTRA_CA_CERTS=/etc/hub.crt',
    push: async (source, name) =>
      void (await run(`skopeo --insecure-policy copy --dest-tls-verify=false ${source} docker://127.0.0.1/${name}`)),
    close() {
      registry.kill('SIGKILL')
      rmSync(dir, { recursive: true, force: true })
    },
  }
}
