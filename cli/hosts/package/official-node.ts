// Gets a release of Node from nodejs.org or a mirror. The checksums are pinned here, so neither the server nor the
// cache has to be trusted, and neither can substitute an older release that is validly signed.
import { createHash, randomUUID } from 'node:crypto'
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { createGunzip } from 'node:zlib'
import tar from 'tar-stream'
import { FleetError } from '../../../protocol/errors.ts'
import { userCachePath } from '../../user-cache.ts'
import type { Architecture } from './architectures.ts'
import { inspectRuntime, type Runtime } from './runtime.ts'

export interface OfficialBuild {
  readonly version: string
  readonly platform: string
  /** The SHA-256 of the .tar.gz, from the release's signed SHASUMS256.txt.asc. */
  readonly sha256: string
}

/** CONTRIBUTING.md says how to update these. Node has no official build for 32-bit ARM. */
export const OFFICIAL_BUILDS: Readonly<Partial<Record<Architecture, OfficialBuild>>> = {
  amd64: {
    version: '26.15.1',
    platform: 'linux-x64',
    sha256: '1866b4e5a0116e006cdffd40c32980429760613406df18fa5e8900efd0a662cd',
  },
  arm64: {
    version: '26.15.1',
    platform: 'linux-arm64',
    sha256: '445cbe20f8dd106dabd470c81bcb0f7758684dac81dc2b68dffcb8af6de927b5',
  },
}

const MIRROR_VARIABLE = 'FLEETCTL_NODE_MIRROR'
const DEFAULT_MIRROR = 'https://nodejs.org/dist'
const MAX_ARCHIVE_BYTES = 128 * 1024 * 1024

const sha256Of = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex')

export async function officialNode(
  build: OfficialBuild,
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<Runtime> {
  const name = `node-v${build.version}-${build.platform}`
  const cacheFile = userCachePath(env, `node/${name}.tar.gz`)
  const cached = cacheFile === undefined ? undefined : await readFile(cacheFile).catch(() => undefined)
  if (cached !== undefined && sha256Of(cached) === build.sha256) return unpack(cached, name)

  const url = urlOf(env, `v${build.version}/${name}.tar.gz`)
  const remedy = `set ${MIRROR_VARIABLE} to another mirror of ${DEFAULT_MIRROR}${cacheFile === undefined ? '' : `, or save the file as ${cacheFile}`}`
  // Leave out any password in the mirror's URL.
  const failed = `cannot download Node from ${url.origin}${url.pathname}`
  const { download } = await import('./download.ts')
  const archive = await download(url, MAX_ARCHIVE_BYTES, env, signal).catch((cause: Error) => {
    signal.throwIfAborted()
    throw new FleetError('unavailable', `${failed}: ${cause.message}; try again, ${remedy}`, { cause })
  })
  const found = sha256Of(archive)
  if (found !== build.sha256)
    throw new FleetError(
      'corrupt',
      `${failed}: the file was damaged or altered, since its SHA-256 is ${found} instead of ${build.sha256}; ${remedy}`,
    )
  if (cacheFile !== undefined) await keep(cacheFile, archive)
  return unpack(archive, name)
}

function urlOf(env: NodeJS.ProcessEnv, path: string): URL {
  const text = `${(env[MIRROR_VARIABLE]?.trim() || DEFAULT_MIRROR).replace(/\/+$/, '')}/${path}`
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return new URL(text)
  throw new FleetError('bad-input', `${MIRROR_VARIABLE} is not an HTTP or HTTPS URL; write it like ${DEFAULT_MIRROR}`)
}

/** Ignores errors, since a cache that cannot be written only costs another download. */
async function keep(file: string, archive: Buffer): Promise<void> {
  const draft = `${file}.${randomUUID()}`
  try {
    await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    await writeFile(draft, archive)
    await rename(draft, file)
  } catch {
    await rm(draft, { force: true }).catch(() => undefined)
  }
}

async function unpack(archive: Buffer, name: string): Promise<Runtime> {
  const [binary, licence] = [`${name}/bin/node`, `${name}/LICENSE`]
  const files = new Map<string, Buffer>()
  const members = tar.extract()
  createGunzip()
    .on('error', error => members.destroy(error))
    .end(archive)
    .pipe(members as unknown as NodeJS.WritableStream)
  for await (const member of members) {
    const path = member.header.name
    if (path === binary || path === licence) files.set(path, await buffer(member as AsyncIterable<Buffer>))
    else member.resume()
  }
  return inspectRuntime(files.get(binary)!, files.get(licence)?.toString())
}
