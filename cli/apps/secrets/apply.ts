// `secret apply`: rolls out each app's current release again, with the newest values of its secrets.
import { type AppView, FleetError, fields, secretTitle, withNewSecrets } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import type { Signer } from '../../trust/signer.ts'
import { listed, warn } from '../deploy/preflight.ts'
import { announce } from '../deploy/report.ts'
import { findApp } from '../group.ts'
import { publishDerived } from '../operate/derive.ts'
import { signerFor } from '../operate/operate.ts'
import { type Switch, switchApp } from '../operate/switch.ts'
import { findStack, mapApps, readNamed, type Stack } from '../stack/find.ts'
import { signerForStack } from '../stack/operate.ts'
import { stillRunningError, unfinishedDeploy } from '../stack/start.ts'
import { switchStack } from '../stack/stop.ts'
import { secretVersions } from './list.ts'
import { appsOfGroup, findOutdated, type OutdatedApp, titlesOf } from './outdated.ts'
import { findGroup, findSecret, type ScopeOptions } from './target.ts'

type Options = RolloutStartOptions & ScopeOptions & { readonly all?: true }

/** The apps that the command is for. With `secret`, only those of them that have an old value of it. */
interface Selection {
  readonly group: string
  readonly apps: readonly AppView[]
  readonly secret?: string
}

export async function apply(context: Context, name: string | undefined, options: Options): Promise<number> {
  const { stack: _, all: _all, dryRun, ...flags } = options
  const { group, apps, secret } = await select(context, name, options)
  const among = (some: readonly AppView[]): Promise<OutdatedApp[]> =>
    findOutdated(context, group, some, secret === undefined ? undefined : [secret])
  const outdated = await among(apps)
  const summary = outdated.map(({ app, secrets }) => ({
    app: app.app,
    secrets: secrets.map(each => secretTitle(each.name)),
  }))
  if (outdated.length === 0 || dryRun) {
    const lines = outdated.map(({ app, secrets }) =>
      plain(`would give ${app.app} the new value of ${titlesOf(secrets)}`),
    )
    context.show(
      { group, apps: summary, changed: outdated.length > 0 },
      () => lines.join('\n') || 'no app has an old value; nothing to do',
    )
    return 0
  }
  // The apps of a stack change together.
  const batches = [...Map.groupBy(outdated, ({ app }) => app.stack?.name ?? app).values()]
  if (flags.sign !== undefined && outdated.length > 1)
    throw new FleetError(
      'bad-input',
      `--sign saves the plan of one app; name one of ${listed(summary.map(({ app }) => app))}`,
    )
  let done = 0
  try {
    for (const batch of batches) {
      // The earlier batches may have taken minutes, in which somebody may have deployed or stopped these apps.
      const current = done === 0 ? apps : await appsOfGroup(context, group)
      const due =
        done === 0 ? batch : await among(current.filter(({ app }) => batch.some(each => each.app.app === app)))
      const code = due.length === 0 ? 0 : await applyTo(context, due, current, flags)
      if (code !== 0) return code
      done++
    }
    return 0
  } finally {
    // A value that breaks one app would probably break the next.
    const left = batches.slice(done + 1).flatMap(batch => batch.map(({ app }) => app.app))
    if (left.length > 0) warn(context, `these apps were left with their old values: ${listed(left)}`)
  }
}

async function select(context: Context, name: string | undefined, options: Options): Promise<Selection> {
  const { all, stack, group } = options
  if (all ? name !== undefined || stack !== undefined : name === undefined && typeof stack !== 'string')
    throw new FleetError('bad-input', 'name an app, a stack or a secret, or else give --all')
  if (all) return wholeGroup(context, (await findGroup(context, options)).group)
  if (name === undefined) return (await findStack(context, stack as string, { group, stack: true }))!
  const named =
    stack === undefined && fields.label.safeParse(name).success ? await appsNamed(context, name, group) : undefined
  if (named !== undefined) return named
  // The name is not repeated, in case it is a value.
  const unknown = new FleetError(
    'not-found',
    'no app, stack or secret has that name; see "fleetctl status" and "fleetctl secret list"',
  )
  if (!/^([a-z0-9-]+\/)?\w+$/.test(name)) throw unknown
  const { group: found, name: secret } = await findSecret(context, name, options)
  if ((await secretVersions(context, found, [secret])).versions[secret] === undefined) throw unknown
  return { ...(await wholeGroup(context, found)), secret }
}

const wholeGroup = async (context: Context, group: string): Promise<Selection> => ({
  group,
  apps: await appsOfGroup(context, group),
})

async function appsNamed(context: Context, name: string, group: string | undefined): Promise<Selection | undefined> {
  // A deployer key may not look for an app with the name of its secret.
  const { apps, isStack } = await readNamed(context, name, { group }).catch((error: unknown) => {
    if (error instanceof FleetError && error.code === 'unauthorized') return { apps: [], isStack: false }
    throw error
  })
  if (isStack) return findStack(context, name, { group, stack: true })
  const app = apps.length === 0 ? undefined : await findApp(context, name, group)
  return app && { group: app.group, apps: [app] }
}

/** Updates one app, or several of one stack. Returns the exit code. */
async function applyTo(
  context: Context,
  batch: readonly OutdatedApp[],
  apps: readonly AppView[],
  flags: RolloutStartOptions,
): Promise<number> {
  const { app } = batch[0]!
  const names = batch.flatMap(({ secrets }) => secrets.map(each => each.name))
  // This refuses a value whose signer has been removed, as a deploy does.
  await secretVersions(context, app.group, names)
  if (batch.length === 1) {
    const signer = await signerFor(context, app)
    return switchApp(context, signer, await prepareUpdate(context, signer, batch[0]!), flags)
  }
  const { name } = app.stack!
  const stack: Stack = { name, group: app.group, apps: apps.filter(each => each.stack?.name === name) }
  const signer = await signerForStack(context, stack, flags)
  const running = await unfinishedDeploy(context, stack)
  if (running !== undefined) throw stillRunningError(running)
  const changes = await mapApps(batch, each => prepareUpdate(context, signer, each))
  announce(context, `applying new secrets to stack ${name} in group ${stack.group}`)
  return switchStack(context, signer, stack, changes, flags)
}

async function prepareUpdate(
  context: Context,
  signer: Signer,
  { app, manifest: base, secrets }: OutdatedApp,
): Promise<Switch> {
  const derived = { ...base, release: withNewSecrets(base.release, secrets) }
  return { action: 'update', app, manifest: await publishDerived(context, signer, { base, derived, group: app.group }) }
}
