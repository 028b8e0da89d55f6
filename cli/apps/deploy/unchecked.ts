import { json } from 'node:stream/consumers'
import * as z from 'zod'
import { settings } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { ContentBlob } from '../../images/build/content.ts'
import type { Measured } from '../../images/build/index.ts'
import type { DeployFile } from '../file/file.ts'
import { warn } from './preflight.ts'

const reference = z.object({ digest: z.string() })
const documentSchema = z.union([z.object({ manifests: z.array(reference) }), z.object({ config: reference })])
const configSchema = z.object({ config: z.object({ Healthcheck: settings.healthcheckSchema }) })

/** Warns if a release has neither `run.checks` nor a HEALTHCHECK in its image. */
export async function warnIfUnchecked(context: Context, { path, run }: DeployFile, measured: Measured): Promise<void> {
  if (run.checks.length > 0) return
  const mayBringOne = measured.fields.kind === 'oci' && run.healthcheck !== false
  if (mayBringOne && 'parts' in measured) {
    const blobs = measured.parts.flatMap(part => ('blob' in part ? [part.blob] : []))
    if (await hasHealthcheck(blobs[0]!, blobs)) return
  }
  // fleetctl does not download a fleet:// image, and so cannot tell whether the image has a HEALTHCHECK.
  const unless = mayBringOne && 'stored' in measured ? ', unless its image has a HEALTHCHECK' : ''
  warn(context, `${path} has no run.checks, so the release counts as healthy as long as it keeps running${unless}`)
}

/** Whether an OCI manifest, or every platform of an OCI index, defines a HEALTHCHECK. */
async function hasHealthcheck(root: ContentBlob, blobs: readonly ContentBlob[]): Promise<boolean> {
  const find = ({ digest }: z.infer<typeof reference>): ContentBlob =>
    blobs.find(blob => `sha256:${blob.digest}` === digest)!
  const document = documentSchema.parse(await json(root.bytes()))
  if ('manifests' in document)
    return (await Promise.all(document.manifests.map(entry => hasHealthcheck(find(entry), blobs)))).every(Boolean)
  const { data } = configSchema.safeParse(await json(find(document.config).bytes()))
  return settings.healthcheckCommand(data?.config.Healthcheck) !== undefined
}
