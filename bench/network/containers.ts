// Lets the benchmark run the machine's own programs in the network of an app's container.
import type { App, Machine, Site } from '../../test/netns/private-network/site.ts'
import type { CtlResult } from '../../test/support/daemons.ts'

export function assertSucceeded({ code, stdout, stderr }: CtlResult): void {
  if (code !== 0) throw new Error(`fleetctl exited with ${code}: ${stdout}${stderr}`)
}

export const deployApp = async (site: Site, app: Omit<App, 'stack'>): Promise<void> =>
  assertSucceeded(await site.deploy({ stack: 'bench', ...app }))

/** A host's name begins with that of its engine. */
export const engineOf = ({ name }: Machine): string => name.replace(/\d+$/, '')

export const containerOf = (host: Machine, app: string): string =>
  host.sh(`${engineOf(host)} ps --quiet --filter=name=bench-${app}`).trim()

export const pidOf = (host: Machine, app: string): number =>
  Number(host.sh(`${engineOf(host)} inspect --format={{.State.Pid}} ${containerOf(host, app)}`))

export const inside = (host: Machine, app: string): string[] => ['nsenter', `--target=${pidOf(host, app)}`, '--net']

export const addressOf = (host: Machine, app: string): string =>
  host.sh(`getent hosts ${app}.bench.stack.fleet`).split(' ')[0]!
