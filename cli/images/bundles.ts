import { createWriteStream } from 'node:fs'
import { open, rename, rm } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import type { Imported } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { bar, progressLine } from '../output/progress.ts'
import { plain, plural, size } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

interface ImageExportOptions {
  readonly output: string
  readonly since?: string
  readonly withPlan?: true
  readonly bundleFormat?: '1' | '2'
}

async function requestBundle({ client }: Context, ref: string, options: ImageExportOptions) {
  const { since, withPlan, bundleFormat: format } = options
  const query = { since, plan: withPlan === true ? 'true' : 'false' } as const
  const request = (more: { format?: '2' | 'auto' }) =>
    client.download('GET /v1/images/:ref/bundle', { params: { ref }, query: { ...query, ...more } })
  if (format === '1') return request({})
  return request({ format: format ?? 'auto' }).catch(async error => {
    const { assertFormat1WillDo } = await import('./legacy/bundle-format.ts')
    assertFormat1WillDo(error, format)
    return request({})
  })
}

/**
 * Exports an image as a bundle. The bundle is written to a temporary file, synced, and then renamed to `output`. If
 * `output` is `-`, the bundle goes to standard output.
 */
export async function imageExport(context: Context, ref: string, options: ImageExportOptions): Promise<void> {
  const { output } = options
  const { size: total, bytes } = await requestBundle(context, ref, options)
  let done = 0
  const line = progressLine(context)
  async function* withProgress(): AsyncGenerator<Uint8Array> {
    for await (const piece of bytes) {
      yield piece
      done += piece.byteLength
      const written = total === undefined ? size(done) : `${bar(done / total)} ${size(done)} of ${size(total)}`
      line.draw(`exporting ${written}`)
    }
  }
  if (output === '-') {
    await pipeline(withProgress, context.terminal.stdout, { end: false, signal: context.signal }).finally(line.clear)
    return
  }
  const unfinished = `${output}.part`
  try {
    await pipeline(withProgress, createWriteStream(unfinished, { flush: true }), { signal: context.signal })
    await rename(unfinished, output)
    await syncDirectory(output)
  } catch (error) {
    await rm(unfinished, { force: true })
    throw context.signal.aborted || error instanceof FleetError
      ? error
      : new FleetError('bad-input', `cannot write ${output}: ${(error as Error).message}`)
  } finally {
    line.clear()
  }
  context.show({ file: output, size: done }, () => `${output}: ${size(done)}`)
  if (total !== undefined && options.bundleFormat === undefined)
    context.hint(
      'The bundle is uncompressed so that fleetd 0.1 can import it. To compress it for a newer host, add --bundle-format 2.',
    )
  context.hint(`Next, on the offline host: fleetctl image import ${output}`)
}

/** Syncs the directory entry, because the user may unplug the USB drive as soon as the command returns. */
async function syncDirectory(file: string): Promise<void> {
  const folder = await open(dirname(file))
  // Ignore a failure: some file systems on USB drives cannot sync a directory, and the file itself is already synced.
  await folder.sync().catch(() => undefined)
  await folder.close()
}

function outcomeOf({ started, repeated, reason }: Imported['plans'][number]): string {
  if (repeated === true) return 'was already on this host, and its rollout has ended'
  return started ? 'was started' : `was not started: ${reason}`
}

export async function imageImport(context: Context, path: string): Promise<void> {
  const line = progressLine(context)
  const result = await context.client
    .stream('POST /v1/images/import', { body: { path: resolve(path) } }, ({ done, total }) =>
      line.draw(`importing ${bar(done / Math.max(1, total ?? 0))} ${size(done)} of ${size(total ?? 0)}`),
    )
    .finally(line.clear)
  const { name, version, newChunks, chunks, policies, plans, problem } = result
  context.show(result, () =>
    [
      `${name}:${version} imported and verified: ${size(result.size)} in ${plural(chunks, 'chunk')}, ${newChunks} of them new`,
      ...(policies > 0 ? [`imported ${plural(policies, 'newer policy version')}`] : []),
      ...plans.map(plan => `generation ${plan.generation} of group ${plan.group} ${outcomeOf(plan)}`),
    ].join('\n'),
  )
  if (problem !== undefined)
    printWarnings(context, [
      plain(`this host cannot run ${name}:${version} yet, so its running apps are unchanged: ${problem}`),
    ])
  for (const group of new Set(plans.filter(({ started }) => started).map(({ group }) => group)))
    context.hint(`See the result with: fleetctl rollout status --group ${group} --watch`)
}
