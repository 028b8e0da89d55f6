// `--export` writes a bundle of an image and a plan, which an offline device can follow without the voters.
import { access, constants, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { type Digest, FleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { imageExport } from '../images/bundles.ts'
import { stamp } from '../output/text.ts'
import { assertOperator } from '../trust/authority.ts'
import type { Signer } from '../trust/signer.ts'
import type { RolloutStartOptions } from './start.ts'

export interface ExportOptions extends RolloutStartOptions {
  /** Also write a bundle for offline devices to this file. */
  readonly export?: string
}

export const cannotExport = (output: string, why: string): FleetError =>
  new FleetError('bad-input', `cannot export to ${output}: ${why}`)

/** Throws if the bundle cannot be written. Call it first, so that the command fails before it has changed anything. */
export async function assertCanExport(
  context: Context,
  { authority, key }: Signer,
  output: string,
  { sign }: RolloutStartOptions,
): Promise<void> {
  const refuse = (why: string): never => {
    throw cannotExport(output, why)
  }
  assertOperator(authority, key.publicKey, context.keyFile)
  if (sign !== undefined)
    refuse(
      '--export cannot be used with --sign; get the plan approved first, then run "fleetctl image export IMAGE --with-plan -o FILE"',
    )
  if (output === '' || output === '-') refuse('name a file')
  if ((await stat(output).catch(() => undefined))?.isDirectory() || output.endsWith('/'))
    refuse('it is a directory; name a file')
  await access(dirname(output), constants.W_OK).catch((error: Error) => refuse(error.message))
}

/** Has the daemon download an image that was built elsewhere, since it can export only what it stores. */
export async function fetchForExport({ client }: Context, image: Digest): Promise<void> {
  await client.stream('POST /v1/images/:ref/fetch', { params: { ref: image } }, () => undefined)
}

/** Writes the image and its newest plan, which `expires` at the given time, to a bundle file. */
export async function writeBundle(context: Context, image: Digest, output: string, expires: number): Promise<void> {
  await imageExport(context, image, { output, withPlan: true })
  if (!context.json) context.say(`a device must import the bundle by ${stamp(expires)}`)
}
