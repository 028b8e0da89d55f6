// Opens the images of a stack's services, each of them once.
import { FleetError, type Manifest, platformName, settings } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { findLocalImages, type LocalImage } from '../../images/build/container/engine.ts'
import { localSource } from '../../images/build/container/local.ts'
import { type Measured, measureKnown } from '../../images/build/index.ts'
import type { ComposeService } from '../compose/index.ts'
import { imageTargetOf } from '../deploy/image-facts.ts'
import { warn } from '../deploy/preflight.ts'
import { digestOf } from '../deploy/release.ts'
import type { DeployFile } from '../file/file.ts'
import { addFiles, type ResolvedFile } from '../file/mounted-files.ts'
import { readSource, type Source, sourceKeyOf } from '../file/source.ts'

interface ImageScope {
  readonly group: string
  readonly uploadsEarly: boolean
  /** Ask the registry even for an image that the fleet or this machine has. */
  readonly pull: boolean
}

/** Several services may use one image, so only `close` removes the temporary files. */
export class StackImages {
  readonly #opened = new Map<string, Source>()

  constructor(
    private readonly context: Context,
    private readonly scope: ImageScope,
  ) {}

  /** Returns a service's image with its mounted files. `running` is the release that the service has now. */
  async of(file: ResolvedFile, image: ComposeService['image'], running: Manifest | undefined): Promise<Measured> {
    if (image === undefined) return this.#open(file)
    const provenance = { source: file.source }
    const measured = await this.#named(file, image, running?.provenance.source === file.source ? running : undefined)
    return { ...measured, fields: { ...measured.fields, provenance } }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#opened.values()].map(source => source.close()))
  }

  /**
   * As under Compose, a tag is pulled only if it is missing, so that a tag that has moved restarts no database. The
   * fleet's copy counts before an older or newer download on this machine, but not before an image built here.
   */
  async #named(
    file: ResolvedFile,
    { reference, pull }: NonNullable<ComposeService['image']>,
    kept: Manifest | undefined,
  ): Promise<Measured> {
    const { context, scope } = this
    const [local] = await findLocalImages(context, reference)
    const fromLocal = (image: LocalImage): Promise<Measured> => this.#open({ ...file, source: localSource([image]) })
    if (local !== undefined && (pull === 'never' || (pull === 'missing' && !local.isFromRegistry)))
      return fromLocal(local)
    if (pull === 'always' || (scope.pull && pull !== 'never')) return this.#open(file)
    if (kept !== undefined) {
      if (local !== undefined && !kept.blobs?.some(([digest]) => digest === local.id))
        warn(
          context,
          `${file.layer} keeps the ${reference} that it runs, although this machine has another; --pull takes the registry's, and "pull_policy: never" this machine's`,
        )
      const mounted = (run: { readonly files?: unknown } | undefined): string =>
        settings
          .sourcesOf(run)
          .map(({ digest }) => digest)
          .join()
      const hasNewFiles = mounted(kept.release?.run) !== mounted(file.written)
      const stored = await measureKnown(context, { digest: digestOf(kept), manifest: kept }, hasNewFiles)
      return hasNewFiles ? addFiles(stored, file) : stored
    }
    if (local !== undefined && (await this.#fits(file, local))) return fromLocal(local)
    if (pull !== 'never') return this.#open(file)
    throw new FleetError(
      'not-found',
      `${file.placeOf('source')}: this machine has no image ${reference}, and pull_policy is never; build or pull it`,
    )
  }

  /** Whether a downloaded image is for the hosts' platform. On a laptop it is often for another. */
  async #fits(file: DeployFile, { architecture }: LocalImage): Promise<boolean> {
    const { hosts } = await imageTargetOf(this.context, file, this.scope.group)
    const wanted =
      /[?&]platform=([^&]+)/.exec(file.source)?.[1]?.split(',') ?? hosts.map(({ platform }) => platformName(platform))
    return wanted.every(platform => platform.split('/')[1] === architecture)
  }

  async #open(file: ResolvedFile): Promise<Measured> {
    const key = sourceKeyOf(file)
    if (!this.#opened.has(key)) this.#opened.set(key, await readSource(this.context, file, this.scope))
    return addFiles(this.#opened.get(key)!.measured, file)
  }
}
