import { execFile, spawn, spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import tar from 'tar-stream'
import { sha256 } from '../../protocol/index.ts'
import { freePort } from './ports.ts'
import { eventually } from './wait.ts'

/** Test helpers that build container images, run podman with a private store, and start Debian's docker-registry. */

const BUSYBOX = '/usr/bin/busybox'
const OCI = 'application/vnd.oci.image'
export const HOST_ARCHITECTURE = process.arch === 'x64' ? 'amd64' : process.arch

export const run = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(program, args)).stdout.trim()

/** Maps paths to file contents or symlink targets. A path that ends with a slash is a directory. */
export type Files = Record<string, string | Buffer | { readonly link: string }>

export function tarOf(files: Files): Promise<Buffer> {
  const pack = tar.pack()
  const mtime = new Date(0)
  for (const [name, content] of Object.entries(files)) {
    if (name.endsWith('/')) pack.entry({ name, type: 'directory', mode: 0o755, mtime })
    else if (typeof content === 'string' || Buffer.isBuffer(content)) pack.entry({ name, mode: 0o755, mtime }, content)
    else pack.entry({ name, type: 'symlink', linkname: content.link, mtime })
  }
  pack.finalize()
  return buffer(pack as AsyncIterable<Uint8Array>)
}

export interface Descriptor {
  readonly mediaType: string
  readonly digest: string
  readonly size: number
}

/** An OCI layout in memory. */
export class Layout {
  readonly blobs = new Map<string, Buffer>()

  add(mediaType: string, content: Buffer | object): Descriptor {
    const bytes = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content))
    const digest = `sha256:${sha256(bytes)}`
    this.blobs.set(digest, bytes)
    return { mediaType, digest, size: bytes.length }
  }

  async image(layers: readonly Files[], config: object = {}, name = `linux/${HOST_ARCHITECTURE}`): Promise<Descriptor> {
    const [os, architecture, variant] = name.split('/')
    const platform = { os, architecture, variant }
    const tars = await Promise.all(layers.map(tarOf))
    const rootfs = { type: 'layers', diff_ids: tars.map(bytes => `sha256:${sha256(bytes)}`) }
    const mediaType = `${OCI}.manifest.v1+json`
    const manifest = this.add(mediaType, {
      schemaVersion: 2,
      mediaType,
      config: this.add(`${OCI}.config.v1+json`, { ...platform, config, rootfs }),
      layers: tars.map(bytes => this.add(`${OCI}.layer.v1.tar+gzip`, gzipSync(bytes, { level: 1 }))),
    })
    return Object.assign(manifest, { platform })
  }

  index(manifests: readonly Descriptor[]): Descriptor {
    const mediaType = `${OCI}.index.v1+json`
    return this.add(mediaType, { schemaVersion: 2, mediaType, manifests })
  }

  files(...manifests: object[]): Record<string, string | Buffer> {
    return {
      'oci-layout': '{"imageLayoutVersion":"1.0.0"}',
      'index.json': JSON.stringify({ schemaVersion: 2, manifests }),
      ...Object.fromEntries([...this.blobs].map(([digest, bytes]) => [`blobs/${digest.replace(':', '/')}`, bytes])),
    }
  }
}

/**
 * Adds an entry for each parent directory. Without an entry, Docker creates the directory with the host's root user as
 * owner, and a container with remapped users cannot traverse it.
 */
function withDirectories(files: Files): Files {
  const parents = Object.keys(files).flatMap(name => [...name.matchAll(/\//g)].map(at => name.slice(0, at.index + 1)))
  return { ...Object.fromEntries(parents.map(name => [name, ''])), ...files }
}

/** Returns the OCI layout files of an image that contains busybox, the user `app` (1234:2345) and `files`. */
export async function busyboxImage(files: Files, config: object): Promise<Record<string, string | Buffer>> {
  const applets = ['sh', 'httpd', 'cat', 'id', 'sleep', 'touch', 'env', 'test']
  const base = {
    'bin/busybox': readFileSync(BUSYBOX),
    ...Object.fromEntries(applets.map(name => [`bin/${name}`, { link: 'busybox' }])),
    'etc/passwd': 'root:x:0:0::/:/bin/sh\napp:x:1234:2345::/:/bin/sh\n',
    'etc/group': 'root:x:0:\napp:x:2345:\nstaff:x:50:\n',
  }
  const layout = new Layout()
  return layout.files(await layout.image([base, files].map(withDirectories), { Env: ['PATH=/bin'], ...config }))
}

export async function writeFiles(directory: string, files: Record<string, string | Buffer>): Promise<void> {
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(directory, path)), { recursive: true })
    await writeFile(join(directory, path), content)
  }
}

export const PODMAN_NEEDS = ['podman', 'runc', BUSYBOX]

/**
 * Gives podman an empty private store for this process and its children, and returns a cleanup function. Pass
 * `hasNetwork: false` where possible: container networking changes this machine's interfaces, which aborts browser
 * requests in concurrent tests.
 */
export async function privatePodman({ hasNetwork = true } = {}): Promise<() => Promise<void>> {
  const dir = await mkdtemp(join(tmpdir(), 'podman-'))
  await writeFiles(dir, {
    // Use runc and low ulimits: sandboxed CI machines allow neither crun's use of cgroups nor podman's default limits.
    'containers.conf': `[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
${hasNetwork ? '' : 'netns = "none"'}
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
exit_command_delay = 1
tmp_dir = "${dir}/tmp"
`,
    'storage.conf': `[storage]\ndriver = "vfs"\ngraphroot = "${dir}/graph"\nrunroot = "${dir}/run"\n`,
  })
  process.env.CONTAINERS_CONF = join(dir, 'containers.conf')
  process.env.CONTAINERS_STORAGE_CONF = join(dir, 'storage.conf')
  return async () => {
    await run('podman', 'rm', '--all', '--force', '--time=0')
    // Wait before deleting the store, because each container's monitor runs a final podman command that uses the store.
    await eventually('podman to finish', () => spawnSync('pgrep', ['-f', `${dir}/`]).status !== 0)
    delete process.env.CONTAINERS_CONF
    delete process.env.CONTAINERS_STORAGE_CONF
    if (existsSync(dir)) await rm(dir, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Starts Debian's docker-registry on loopback, with plain HTTP. */
export async function startRegistry(directory: string): Promise<{ address: string; pid: number; stop(): void }> {
  const address = `127.0.0.1:${await freePort()}`
  const storage = { filesystem: { rootdirectory: join(directory, 'registry') } }
  const config = join(directory, 'registry.yaml')
  await writeFile(config, JSON.stringify({ version: '0.1', storage, http: { addr: address } }))
  const child = spawn('docker-registry', ['serve', config], { stdio: 'ignore' })
  await eventually('the registry to answer', async () => (await fetch(`http://${address}/v2/`)).ok)
  return { address, pid: child.pid!, stop: () => void child.kill('SIGKILL') }
}
