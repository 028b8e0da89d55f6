import { stat } from 'node:fs/promises'
import {
  type Built,
  encodeManifest,
  FleetError,
  type Manifest,
  PACKING_0_1,
  sha256,
} from '../../../../protocol/index.ts'
import { quote, readDirectory } from '../../../../protocol/tree/index.ts'
import type { Context } from '../../../context.ts'
import { createMeter } from '../../../output/progress.ts'
import { openSource } from '../source.ts'
import { measureOnce } from './earlier-image.ts'

const LOSSY =
  'the daemon is too old to keep private file permissions and the modification times of Python files: in this image every file is ' +
  'readable by all users, and .pyc files are stale; upgrade fleetd on this host and build again'

/**
 * Asks a daemon that does not support uploads to build the image directly from `path`. Throws `refused` unless the
 * daemon is local and reads the same content as fleetctl. A Unix socket does not guarantee that, because fleetctl may
 * run in a container.
 */
export async function buildOnOldDaemon(context: Context, path: string, manifest: Manifest): Promise<Built> {
  const { client } = context
  const { name, version, kind, labels, provenance, requires, barrier, reversible } = manifest
  const refused = (why: string, remedy: string): FleetError =>
    new FleetError('refused', `the daemon at ${client.address} is too old ${why}; upgrade fleetd there, or ${remedy}`)
  if (!client.address.startsWith('unix:'))
    throw refused('to accept uploads', 'copy the files to its host and run "fleetctl image build" over its unix socket')
  if (kind === 'oci' || (kind === 'tree' && !(await stat(path)).isDirectory()))
    throw refused(`to unpack the file ${quote(path)}`, 'unpack or copy it into a directory and build that')
  if (kind === 'tree' && (await readDirectory(path, context.signal, PACKING_0_1)).size > manifest.size)
    throw refused(
      `to exclude a fleet's private key when it builds an image from ${quote(path)}`,
      'move the key out of that directory',
    )
  const meter = createMeter(context, 'building')
  const body = { path, name, version, kind, labels, provenance, requires, barrier, reversible }
  const built = await client
    .stream('POST /v1/images/build', { body }, ({ done }) => meter.update(done, manifest.size))
    .finally(meter.clear)
  if (built.digest === sha256(encodeManifest(manifest))) return built
  if (kind === 'tree' && built.digest === (await digestWithoutMetadata(context, path, manifest)))
    return { ...built, warnings: [LOSSY] }
  throw refused(
    `to accept uploads, so it read ${quote(path)} itself; nothing was signed, because the daemon and fleetctl saw different content`,
    'run the build where fleetctl and the daemon see the same files',
  )
}

async function digestWithoutMetadata(context: Context, path: string, manifest: Manifest): Promise<string> {
  const fields = await measureOnce(context, await openSource(path, PACKING_0_1, context.signal))
  return sha256(encodeManifest({ ...manifest, ...fields }))
}
