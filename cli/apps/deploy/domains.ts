// What `deploy` does for an app with domains, besides adding the ingress.
import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError, settings } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { DeployFile } from '../file/file.ts'
import { isTree } from '../file/source.ts'
import { sharedCheckProblems, startFirstProblems } from '../file/start-first.ts'
import { findApp } from '../group.ts'
import { secretVersions } from '../secrets/list.ts'
import { domainLine } from '../status/misplaced.ts'
import { warn } from './preflight.ts'
import { announce } from './report.ts'

const CERTIFICATE_WAIT_MS = 45_000
/** How long a problem may be due to news of the rollout that has not reached every host yet. */
const SETTLE_MS = 3_000
const POLL_MS = 500

export const hasDomains = ({ run }: DeployFile): boolean => (run.domains?.length ?? 0) > 0

/** An app with domains starts first, unless its file says otherwise, it has data, or two copies of it cannot run. */
export async function withDefaultOrder(context: Context, file: DeployFile): Promise<DeployFile> {
  const namesData = settings.volumesOf(file.run).length > 0 || JSON.stringify(file.written).includes('FLEET_DATA')
  if (file.rollout.order !== undefined || namesData) return file
  const run = { ...file.run, network: file.written.network === 'private' ? 'private' : 'host' } as const
  const [problem] = [...startFirstProblems(run), ...((await isTree(file)) ? sharedCheckProblems(run) : [])]
  if (problem === undefined) return { ...file, written: { ...file.written, order: 'auto' } }
  const place = file.placeOf('run', ...problem.path.map(String))
  warn(
    context,
    `${place}: each host stops ${file.layer} before it starts the new release. It cannot start first: ${problem.message}. To silence this, set rollout.order to stop-first`,
  )
  return file
}

/** Throws `not-found` if a domain names a secret that the group lacks. */
export async function assertCertificatesExist(context: Context, file: DeployFile, group: string): Promise<void> {
  const names = (file.run.domains ?? []).flatMap(({ certificate = 'private' }) =>
    certificate === 'private' ? [] : certificate,
  )
  const { versions, unreachable } = await secretVersions(context, group, names)
  const missing = names.find(name => versions[name] === undefined)
  if (missing !== undefined && unreachable.length === 0)
    throw new FleetError(
      'not-found',
      `${file.placeOf('run', 'domains')}: group ${group} has no secret ${missing}; store the certificate and its key with "cat fullchain.pem key.pem | fleetctl secret set ${missing} --group ${group}${file.stack === undefined ? '' : ' --no-stack'}", or write "certificate: private"`,
    )
}

/** Prints an app's URLs, once each has a certificate or a reason why not. */
export async function showDomains(context: Context, app: string, group: string): Promise<void> {
  for (const start = performance.now(); ; await sleep(POLL_MS, undefined, { signal: context.signal })) {
    // The deploy has succeeded, so a failed lookup does not change the exit code.
    const { domains = [] } = (await findApp(context, app, group).catch(() => undefined)) ?? {}
    const patience = { ready: 0, pending: CERTIFICATE_WAIT_MS, failing: SETTLE_MS }
    if (domains.some(({ state }) => performance.now() - start < patience[state])) continue
    for (const domain of domains) (domain.state === 'ready' ? announce : warn)(context, domainLine(domain))
    return
  }
}
