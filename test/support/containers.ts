import { execFile, spawn, spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import tar from 'tar-stream'
import { sendSignal } from '../../daemon/host/drivers/process/process-table.ts'
import { sha256 } from '../../protocol/index.ts'
import { ability, type Need, unmet } from './needs.ts'
import { freePort } from './ports.ts'
import { eventually } from './wait.ts'

/** Test helpers that build container images, run podman with a private store, and start Debian's docker-registry. */

export const BUSYBOX = '/usr/bin/busybox'
const OCI = 'application/vnd.oci.image'
export const HOST_ARCHITECTURE = process.arch === 'x64' ? 'amd64' : process.arch

export const run = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(program, args)).stdout.trim()

/** Maps paths to file contents, symlink targets or owners. A path that ends with a slash is a directory. */
export type Files = Record<
  string,
  string | Buffer | { readonly link: string } | { readonly uid: number; readonly text?: string }
>

export function tarOf(files: Files): Promise<Buffer> {
  const pack = tar.pack()
  const mtime = new Date(0)
  for (const [name, content] of Object.entries(files)) {
    const uid = typeof content === 'object' && 'uid' in content ? content.uid : 0
    if (name.endsWith('/')) pack.entry({ name, type: 'directory', mode: 0o755, mtime, uid })
    else if (typeof content === 'string' || Buffer.isBuffer(content)) pack.entry({ name, mode: 0o755, mtime }, content)
    else if ('uid' in content) pack.entry({ name, mtime, uid }, content.text ?? '')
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

/** Returns a program of this machine with its libraries, for an image. */
export function hostProgram(path: string): Files {
  const libraries = String(spawnSync('ldd', [path]).stdout).match(/\/\S+/g) ?? []
  return Object.fromEntries([path, ...libraries].map(file => [file.slice(1), readFileSync(file)]))
}

export async function writeFiles(directory: string, files: Record<string, string | Buffer>): Promise<void> {
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(directory, path)), { recursive: true })
    await writeFile(join(directory, path), content)
  }
}

/** Debian's `busybox` and `busybox-static` install the same path, and only the latter runs in an image with no libraries. */
export const STATIC_BUSYBOX: Need = ability('busybox-static', `test -x ${BUSYBOX} && ! ldd ${BUSYBOX} | grep -q '=>'`)

/** The defaults of the distribution, which podman does not read if CONTAINERS_CONF is set. */
const PACKAGED_SETTINGS = '/usr/share/containers/containers.conf'
const OVERLAY_FILE_SYSTEM = 0x794c7630

/** Writes the settings of a podman whose state is all in `dir`, and returns the variables that select them. */
function configurePodman(dir: string, hasNetwork: boolean): Record<string, string> {
  const settings = {
    containers: [
      // Podman raises these limits by default, which root may not do on a sandboxed machine.
      'default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]',
      ...(hasNetwork ? [] : ['netns = "none"']),
    ],
    engine: [`tmp_dir = "${dir}/tmp"`],
  }
  let text = existsSync(PACKAGED_SETTINGS) ? readFileSync(PACKAGED_SETTINGS, 'utf8') : '[containers]\n[engine]\n'
  for (const [table, lines] of Object.entries(settings))
    text = text.replace(new RegExp(`^\\[${table}\\]$`, 'm'), header => [header, ...lines].join('\n'))
  // The default driver cannot work on top of another overlay, such as a container's file system.
  const driver = statfsSync(dir).type === OVERLAY_FILE_SYSTEM ? 'vfs' : 'overlay'
  const env = { CONTAINERS_CONF: join(dir, 'containers.conf'), CONTAINERS_STORAGE_CONF: join(dir, 'storage.conf') }
  writeFileSync(env.CONTAINERS_CONF, text)
  writeFileSync(
    env.CONTAINERS_STORAGE_CONF,
    `[storage]\ndriver = "${driver}"\ngraphroot = "${dir}/graph"\nrunroot = "${dir}/run"\n`,
  )
  return env
}

/** Lists the processes that use a private podman's directory. */
function usersOf(dir: string): string[] {
  const pids = (...args: string[]): string[] => String(spawnSync('pgrep', args).stdout).match(/\d+/g) ?? []
  // A podman client has the directory only in its environment, and still writes to it after its container is removed.
  const isClient = (pid: string): boolean => spawnSync('grep', ['-qsF', `${dir}/`, `/proc/${pid}/environ`]).status === 0
  return [...pids('-f', `${dir}/`), ...pids('-x', 'podman').filter(isClient)]
}

/** Ends the processes that use a private podman's directory, and deletes it. */
function deletePodman(dir: string): void {
  // After each `exec` through podman's socket, a monitor waits for five minutes before it cleans up in the store.
  // Repeat until none is left, because a monitor may have started its clean-up command meanwhile.
  for (let pids = usersOf(dir); pids.length > 0; pids = usersOf(dir))
    for (const pid of pids) sendSignal(Number(pid), 'SIGKILL')
  spawnSync('umount', ['--recursive', '--lazy', join(dir, 'graph/overlay')])
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 })
}

/** An installed podman cannot run containers everywhere: for example, not as the root user of most containers. */
function canRunContainers(): boolean {
  if (unmet('root', 'podman', 'pgrep', STATIC_BUSYBOX) !== undefined) return false
  const dir = mkdtempSync(join(tmpdir(), 'podman-'))
  try {
    const env = { ...process.env, ...configurePodman(dir, false) }
    cpSync(BUSYBOX, join(dir, 'root/busybox'), { dereference: true })
    const args = ['run', '--rm', '--rootfs', join(dir, 'root'), '/busybox', 'true']
    return spawnSync('podman', args, { env, timeout: 60_000 }).status === 0
  } finally {
    deletePodman(dir)
  }
}

export const PODMAN_NEEDS: readonly Need[] = [
  STATIC_BUSYBOX,
  { name: 'root and a podman that can run containers', isMet: canRunContainers },
]

/**
 * Gives podman an empty private store for this process and its children, and returns a cleanup function. Pass
 * `hasNetwork: false` where possible: container networking changes this machine's interfaces, which aborts browser
 * requests in concurrent tests.
 */
export async function privatePodman({ hasNetwork = true } = {}): Promise<() => Promise<void>> {
  const dir = await mkdtemp(join(tmpdir(), 'podman-'))
  const env = configurePodman(dir, hasNetwork)
  Object.assign(process.env, env)
  return async () => {
    await run('podman', 'rm', '--all', '--force', '--time=0')
    for (const name of Object.keys(env)) delete process.env[name]
    deletePodman(dir)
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
