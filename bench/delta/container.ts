import { mkdtempSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { releaseManifest } from '../../cli/apps/deploy/release.ts'
import { createContext } from '../../cli/context.ts'
import { openContainer } from '../../cli/images/build/container/index.ts'
import { measure, upload } from '../../cli/images/build/index.ts'
import { releaseSchema, sha256 } from '../../protocol/index.ts'
import { HOST_ARCHITECTURE, Layout, writeFiles } from '../../test/support/containers.ts'
import type { Daemon } from '../../test/support/daemons.ts'
import { tarOf } from './real-pairs.ts'

const OCI = 'application/vnd.oci.image'

/** Writes an OCI archive whose one layer is the tree, compressed with gzip, and returns its path. */
export async function containerOf(tree: string, dir: string): Promise<string> {
  const folder = mkdtempSync(join(dir, 'container-'))
  const layer = readFileSync(tarOf(tree, `${folder}.layer`))
  const layout = new Layout()
  const rootfs = { type: 'layers', diff_ids: [`sha256:${sha256(layer)}`] }
  const manifest = layout.add(`${OCI}.manifest.v1+json`, {
    schemaVersion: 2,
    mediaType: `${OCI}.manifest.v1+json`,
    config: layout.add(`${OCI}.config.v1+json`, { os: 'linux', architecture: HOST_ARCHITECTURE, config: {}, rootfs }),
    layers: [layout.add(`${OCI}.layer.v1.tar+gzip`, gzipSync(layer))],
  })
  await writeFiles(folder, layout.files(manifest))
  return tarOf(folder, `${folder}.tar`)
}

/** Stores a signed release as `fleetctl deploy` does. Skips the rollout, because these images have nothing to run. */
export async function storeContainer(daemon: Daemon, archive: string, name: string, version: string): Promise<string> {
  const options = { api: `unix:${daemon.socket}`, format: 'json', color: false } as const
  const context = createContext(options, process, new AbortController().signal)
  const content = await openContainer(context, `oci-archive:${archive}`, '/')
  try {
    const measured = await measure(context, content)
    const release = releaseSchema.parse({ layer: name, run: {}, secrets: {}, select: {} })
    const { digest } = await upload(context, measured, releaseManifest(name, version, measured.fields, release))
    await daemon.json('image', 'sign', digest)
    return digest
  } finally {
    await content.close()
  }
}
