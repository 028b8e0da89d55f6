// The ingress is an ordinary app. This completes its deploy file, and writes one for a group that has none.
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { isIPv6 } from 'node:net'
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { type AppView, FleetError, settings, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { joinWords } from '../compose/shell.ts'
import type { DeployFile } from '../file/file.ts'
import { isTree } from '../file/source.ts'
import { readApps } from '../group.ts'
import { secretVersions } from '../secrets/list.ts'
import { storeSecret } from '../secrets/store.ts'
import { findGroup } from '../secrets/target.ts'
import { listed, warn } from './preflight.ts'

export const INGRESS_APP = 'ingress'
export const OFFICIAL_CADDY = 'docker://docker.io/library/caddy:2'
const { INGRESS_SECRET } = settings

export const appsIn = async (context: Context, group: string): Promise<readonly AppView[]> =>
  (await readApps(context, { group })).apps

/** Adds what `run.ingress` implies and the file leaves out. Unless it is a dry run, creates the ingress's secret. */
export async function completeIngress(
  context: Context,
  file: DeployFile,
  { group, dryRun }: { readonly group: string; readonly dryRun: boolean },
): Promise<DeployFile> {
  const implied = await impliedSettings(file, file.run.ingress!)
  const written = { ...implied, ...file.written, env: { ...implied.env, ...(file.written.env as object) } }
  const isSet = (await secretVersions(context, group, [INGRESS_SECRET])).versions[INGRESS_SECRET] !== undefined
  // If an ingress exists, its secret may only be out of reach, and a new one would replace the group's authority.
  const isNew = !isSet && !(await appsIn(context, group)).some(({ isIngress }) => isIngress)
  if (isNew && !dryRun) await createSecret(context, group)
  const secrets = [...new Set([...file.run.secrets, ...(isNew && dryRun ? [] : [INGRESS_SECRET])])]
  return { ...file, written, run: { ...file.run, checks: settings.checksSchema.parse(written.checks), secrets } }
}

async function createSecret(context: Context, group: string): Promise<void> {
  const value = async (): Promise<string> => randomBytes(32).toString('hex')
  const { result } = await storeSecret(context, await findGroup(context, { group }), INGRESS_SECRET, value)
  const names = result.hosts.filter(({ outcome }) => outcome === 'not-admitted').map(({ name }) => name)
  if (names.length > 0)
    warn(
      context,
      `an ingress needs a secret, which ${listed(names)} may not hold without an invite for group ${group}. To allow it, run: ` +
        `openssl rand -hex 32 | ${joinWords(['fleetctl', 'secret', 'set', INGRESS_SECRET, '--group', group, ...names.flatMap(name => ['--allow-host', name])])}`,
    )
}

async function impliedSettings(
  file: DeployFile,
  { bind, httpPort, httpsPort }: settings.IngressSettings,
): Promise<{ readonly env?: object; readonly checks: object[] } & Record<string, unknown>> {
  const address = bind !== undefined && isIPv6(bind) ? `[${bind}]` : bind
  const self = address === undefined || ['0.0.0.0', '[::]'].includes(address) ? '127.0.0.1' : address
  const checks = [{ http: `http://${self}:${httpPort}${settings.INGRESS_HEALTH_PATH}`, timeout: '5s' }]
  const run = ['run', '--config', '${FLEET_INGRESS}/caddy.json']
  if (!(await isTree(file))) {
    const ports = [httpPort, httpsPort].map(port => `${address === undefined ? '' : `${address}:`}${port}:${port}`)
    return { command: ['caddy', ...run], ports, checks }
  }
  // Caddy's files are opened to the group of its user, which a named user may share with other apps.
  if (![undefined, 'auto'].includes(file.written.user as string | undefined))
    throw new FleetError(
      'bad-input',
      `${file.placeOf('run', 'user')}: an ingress needs a user of its own, to keep its keys from other apps; remove run.user`,
    )
  const isProgram = await stat(resolve(dirname(file.path), file.source)).then(
    info => info.isFile() && !/\.(zip|tgz|tar(\.\w+)?)$/.test(file.source),
    () => false,
  )
  // With PORT, placement and the hosts know which port the program takes.
  const command = [`./${isProgram ? basename(file.source) : 'caddy'}`, ...run]
  return { command, user: 'auto', env: { PORT: `${httpPort}` }, checks }
}

/** Deploys an ingress with the default settings. `caddy` is a deploy file's `source`. Returns the exit code. */
export async function addIngress(
  { group, caddy }: { readonly group: string; readonly caddy: string },
  deploy: (path: string) => Promise<number>,
): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), 'fleetctl-ingress-'))
  const path = join(directory, 'deploy.yaml')
  const source = (await stat(caddy).catch(() => undefined)) === undefined ? caddy : resolve(caddy)
  const file = {
    name: INGRESS_APP,
    group,
    source,
    run: { ingress: {} },
    rollout: { minHealthy: '1s', deadline: '30s' },
  }
  try {
    await writeFile(path, JSON.stringify(file))
    return await deploy(path)
  } catch (cause) {
    const { code, message, detail } = toFleetError(cause)
    const remedy = caddy === OFFICIAL_CADDY ? '. To use a Caddy program instead of its image, add --caddy PATH' : ''
    const reason = message.replace(`${path}: source:`, '--caddy:')
    throw new FleetError(code, `cannot add the ingress that run.domains needs: ${reason}${remedy}`, { cause, detail })
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}
