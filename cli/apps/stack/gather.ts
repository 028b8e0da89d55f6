// Reads everything that a stack deploy decides from. Nothing here changes the fleet.
import type { AppView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { ComposeProject, ComposeService } from '../compose/index.ts'
import { type DeployFlags, optionsOf, withImpliedSettings } from '../deploy/deploy.ts'
import { type DeployOptions, type Facts, progressOf } from '../deploy/facts.ts'
import { gatherFacts, gatherRequest, type RequestScope, withReadiness } from '../deploy/gather.ts'
import { manifestOf } from '../deploy/release.ts'
import { changedFiles, withFiles } from '../file/mounted-files.ts'
import { mapApps, readStack, serviceOf } from './find.ts'
import type { StackImages } from './images.ts'

export interface ServiceFacts {
  /** The service's name as part of its app's. */
  readonly name: string
  readonly service: ComposeService
  readonly facts: Facts
  readonly options: DeployOptions
}

export interface StackFacts {
  readonly stack: string
  readonly group: string
  readonly services: readonly ServiceFacts[]
  /** The stack's apps that the project no longer has, with the volumes that they mount. */
  readonly orphans: readonly { readonly app: AppView; readonly sharedVolumes: readonly unknown[] }[]
}

export async function gatherStack(
  context: Context,
  project: ComposeProject,
  scope: RequestScope & { readonly images: StackImages },
  flags: DeployFlags,
): Promise<StackFacts> {
  const [{ stack }, { group, images }] = [project, scope]
  const { apps } = await readStack(context, stack, group)
  const releaseOf = async (app: AppView | undefined) => {
    const image = app?.target ?? app?.rollout?.image
    return image && manifestOf(context, image.digest)
  }
  // All services are checked before the first image is built, which can take minutes.
  const requests = await mapApps(project.services, async service => {
    const implied = await withImpliedSettings(context, service.file, { group, dryRun: flags.dryRun === true })
    const [file, options] = [await withFiles(context, implied), { ...optionsOf(context, implied, flags), stack }]
    return { service, file, options, request: await gatherRequest(context, file, scope, options) }
  })
  const sources: Facts['source'][] = []
  for (const { service, file } of requests) {
    const measured = await images.of(file, service.image, await releaseOf(apps.find(({ app }) => app === file.layer)))
    file.assertRunnable(measured.fields.kind === 'oci')
    sources.push({ measured, close: async () => undefined })
  }
  const unplaced = await mapApps(requests, async ({ service, file, request, options }, at) => {
    const facts = await gatherFacts(context, request, sources[at]!, options)
    const fileChanges = options.dryRun ? await changedFiles(context, file, facts.running) : []
    return { name: serviceOf(stack, file.layer), service, options, facts: { ...facts, fileChanges } }
  })
  const assignments = await place(context, group, unplaced, flags)
  const services = await mapApps(unplaced, async ({ facts, ...rest }) => ({
    ...rest,
    facts: await withReadiness(context, { ...facts, assignment: assignments.get(facts.release.layer) }, rest.options),
  }))
  const known = new Set([
    ...project.services.map(({ file }) => file.layer),
    ...project.inactive.map(name => `${stack}-${name}`),
  ])
  const orphans = await mapApps(
    apps.filter(({ app }) => !known.has(app)),
    async app => ({
      app,
      sharedVolumes: app.target === null ? [] : [(await releaseOf(app))?.release?.run.sharedVolumes ?? []].flat(),
    }),
  )
  return { stack, group, services, orphans }
}

/** Has the daemon choose the hosts of all changed services at once. */
async function place(
  { client }: Context,
  group: string,
  services: readonly ServiceFacts[],
  { allowDataLoss }: DeployFlags,
): Promise<Map<string, Facts['assignment']>> {
  const apps = services
    .filter(({ facts }) => progressOf(facts) === 'new')
    .map(({ facts: { release, manifest, placement = null } }) => ({
      layer: release.layer,
      kind: manifest.kind,
      release,
      placement,
    }))
  const answer = await client.call('POST /v1/stacks/:group/placement', {
    params: { group },
    body: { apps, allowDataLoss },
  })
  return new Map(answer.apps.map(({ app, assignment }) => [app, assignment]))
}
