import { type Digest, FleetError, settings, splitSecretName } from '../../../protocol/index.ts'
import { createContainerRuntime } from './container/container-runtime.ts'
import { FREE_PORTS } from './free-ports.ts'
import { ingressSecretIn, ingressSecretOf } from './ingress.ts'
import { addressIn, checkingContainer, networkPlaceOf, requireNetwork } from './private-network.ts'
import { isOwnUser, isRoot, OWN_USER, withOwnId } from './process/accounts.ts'
import type { Colour } from './process/colours.ts'
import { createProcessRuntime } from './process/process-runtime.ts'
import type { ProgramInstance, Runtime, RuntimeInit, Variables } from './runtime.ts'
import { fillTemplates, inheritedByContainer, inheritedByProgram } from './variables/env-templates.ts'
import { withSecrets } from './variables/secret-references.ts'
import { expandRun, missingTags, type Workload } from './workload.ts'

/** Selects the runtime for a layer's workload, and prepares the workload to run on this host. */
export interface Runtimes {
  /** Returns the workload's runtime, or undefined for an undeployed app. */
  of(workload: Pick<Workload, 'runtime'>): Runtime | undefined
  /** Throws `refused`, with the remedy, if this host cannot or may not run the workload. Changes nothing. */
  verify(workload: Workload): Promise<void>
  /** Returns warnings about limits that this host does not enforce. `pid` is the running program, if any. */
  warnings(workload: Workload, pid?: number): Promise<string[]>
  instance(workload: Workload, place: RuntimePlacement, signal: AbortSignal): Promise<ProgramInstance>
}

export interface RuntimePlacement {
  readonly image: Digest
  readonly slot: string
  /** The FLEET_ variables that describe the layer. */
  readonly variables: Variables
  /** Values to use instead of the current ones for variables that describe the host, such as FLEET_ADDRESS. */
  readonly given: Variables
  /** The instance whose private address the workload gets. The default is blue. */
  readonly colour?: Colour
}

const plainName = (stored: string): string => splitSecretName(stored).name

const variablesAmong = (secrets: Variables, { secretVariables }: Workload['run']): Variables =>
  Object.fromEntries(Object.entries(secrets).filter(([name]) => secretVariables?.includes(name) ?? true))

export function createRuntimes(init: RuntimeInit): Runtimes {
  const { host, layer } = init
  const runtimes = { process: createProcessRuntime(init), container: createContainerRuntime(init), nothing: undefined }
  const hostVariables = async (): Promise<Record<string, string>> => ({
    ...(await host.variables()),
    FLEET_DATA: host.dataDirectory(layer),
  })
  const inherited = async (runtime: Workload['runtime'], slot: string): Promise<NodeJS.ProcessEnv> =>
    runtime === 'container' ? inheritedByContainer(slot) : inheritedByProgram(host.dataDirectory(layer))

  /** Returns the user to run as. If that is the app's own, records its id first. */
  async function userOf({ runtime, run, hasOwnUser }: Workload): Promise<string | undefined> {
    const user = hasOwnUser ? OWN_USER : run.user
    if (!isOwnUser(user) || (runtime === 'process' && !isRoot())) return user
    const id = await host.ownUsers.claim(layer)
    // The process runtime resolves `auto` itself, since releaseUsers is matched against the name.
    return runtime === 'container' ? withOwnId(user, id) : user
  }

  async function attach(workload: Workload, colour: Colour): Promise<ProgramInstance['attached']> {
    const place = networkPlaceOf(layer, workload)
    if (place === undefined) return undefined
    const subnet = await requireNetwork(host.network).attach(place)
    return { ...place, subnet, address: addressIn(subnet, colour) }
  }

  /** The ingress gets what it needs in files, and not the secret from which all of its group's keys follow. */
  async function secretsFor({ run, secrets }: Workload, signal: AbortSignal): Promise<Record<string, string>> {
    const stored = await host.secrets.resolve(secrets, signal)
    await host.secrets.conceal?.(Object.keys(stored).filter(name => !run.unredacted?.includes(plainName(name))))
    const all = Object.fromEntries(Object.entries(stored).map(([name, value]) => [plainName(name), value]))
    if (run.ingress === undefined) return all
    ingressSecretIn(all)
    const { [settings.INGRESS_SECRET]: _, ...others } = all
    return others
  }

  return {
    of: ({ runtime }) => runtimes[runtime],
    async verify({ runtime, run, secrets, fromRelease }) {
      const [problem] = runtime === 'nothing' ? [] : settings.runProblems(run, runtime === 'container')
      if (problem !== undefined) throw new FleetError('refused', `run.${problem.path.join('.')}: ${problem.message}`)
      const place = networkPlaceOf(layer, { runtime, run })
      if (place !== undefined) await requireNetwork(host.network).verify(place)
      if (run.ingress !== undefined) host.ingress.verify(run.ingress)
      // A dry run has not created the secret yet.
      if (run.ingress !== undefined && settings.INGRESS_SECRET in secrets) await ingressSecretOf(host, secrets)
      const variables = await hostVariables()
      const [missing] = fromRelease ? missingTags(run, variables) : []
      if (missing !== undefined)
        throw new FleetError(
          'refused',
          `the release uses \${${missing}}, but this host has no such tag; set the tag with "fleetctl tags"`,
        )
      if (runtime === 'process') {
        // Validate the templates, using empty strings for values that are not known yet. Templates for a container
        // depend on the container image, so those are validated later, before the flip.
        const blank = (names: readonly string[]): Variables => Object.fromEntries(names.map(name => [name, '']))
        const later = blank(Object.keys(secrets).map(plainName))
        const known = { ...inheritedByProgram(''), ...variables, ...blank(settings.HOST_VARIABLES) }
        fillTemplates(run, { ...known, ...variablesAmong(later, run) }, later)
      }
      // Any port will do, since the real one is chosen at each start.
      const expanded = expandRun(run, { FLEET_PORT: `${FREE_PORTS.first}`, ...variables })
      await runtimes[runtime]?.verify({ run: expanded, fromRelease })
    },
    async warnings({ runtime, run }, pid) {
      const problem = await runtimes[runtime]?.limitProblem?.(run, pid)
      const onPorts = runtime === 'process' && pid !== undefined ? await host.ports?.warnings(layer, pid) : undefined
      const onNetwork = run.network === 'private' ? host.network?.warnings() : undefined
      return [
        ...(problem === undefined ? [] : [`fleetd cannot enforce run.resources: ${problem}`]),
        ...(onPorts ?? []),
        ...(onNetwork ?? []),
      ]
    },
    async instance(workload, { image, slot, variables, given, colour = 'blue' }, signal) {
      const { runtime, fromRelease } = workload
      const user = await userOf(workload)
      const template = user === undefined ? workload.run : { ...workload.run, user }
      const attached = await attach(workload, colour)
      const ofHost = {
        ...(await hostVariables()),
        ...given,
        ...(attached && { FLEET_PRIVATE_ADDRESS: attached.address }),
        ...(template.ingress && { FLEET_INGRESS: host.ingress.path }),
      }
      const secrets = await secretsFor(workload, signal)
      const expanded = withSecrets({ run: expandRun(template, { ...ofHost, ...variables }), secrets })
      const run = attached?.runtime === 'container' ? checkingContainer(expanded, attached.address) : expanded
      const overriding = { ...variablesAmong(secrets, run), ...variables }
      const filled =
        run.envTemplates &&
        fillTemplates(run, { ...(await inherited(runtime, slot)), ...ofHost, ...overriding }, secrets)
      // Do not add the expanded templates to `run.env`. They may contain secrets, and the container runtime treats the
      // values in `run.env` as safe to put on a command line.
      const env = { ...ofHost, ...run.env, ...filled, ...overriding }
      return { image, slot, run, fromRelease, env, secrets, attached }
    },
  }
}
