// Keeps a deployer key within its own apps on this host. Its release keeps what the app already has, but cannot take
// another user, a path of the host, power over the host, or another app's service, domain, alias or port.

import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import {
  allGrants,
  type Deployer,
  type Digest,
  FleetError,
  grantsOf,
  grantsOfSigner,
  LIMITS,
  type Preflight,
  type PublicKey,
  toFleetError,
} from '../../../protocol/index.ts'
import { LAYERS } from '../../base/state/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import {
  DEFAULT_USER,
  expandRun,
  findAccount,
  type Isolation,
  isOwnUser,
  isRoot,
  mayBeHostPath,
  OWN_USER,
  PINNED_SETTINGS,
  powersOf,
  readPins,
  releaseWorkload,
  type Workload,
} from '../../host/drivers/index.ts'
import { declaredPorts, describeOwner, HOST, type PortGuard, rangeOf } from '../../host/ports/index.ts'
import type { Images } from '../../images/index.ts'
import { assertMayClaimDomains } from '../ingress/index.ts'
import { assertMayAddAliases } from './alias-owners.ts'
import { type HostApps, runningWorkload } from './host-apps.ts'
import { assertMayChangePorts, type NamedPorts } from './port-owners.ts'
import { assertMayOffer, type ServiceLookup, serviceClashes } from './service-owners.ts'
import { assertLayerIsOfStack, assertMayJoinStack } from './stack-owners.ts'
import {
  type AppPlace,
  type Delegate,
  delegateOf,
  haveDifferentDeployers,
  mayChooseUser,
  type OwnUserCause,
  ownUserCause,
  type UserRequest,
} from './user-choice.ts'

/** What a host would do with a release, given who signs it. */
export const forecastSchema = z.object({
  /** Whether the app would run as its own user, although the release does not ask for that. */
  hasOwnUser: z.boolean(),
  problem: z.string().max(LIMITS.reason).nullable(),
  notes: z.array(z.string().max(LIMITS.reason)).max(8),
})
export type Forecast = z.infer<typeof forecastSchema>
export const AS_ASKED: Forecast = { hasOwnUser: false, problem: null, notes: [] }

export interface AppIsolation extends Isolation {
  /** `deployer` is null for an operator's release. */
  forecast(question: Preflight, deployer: PublicKey | null): Promise<Forecast>
  /** Throws `unauthorized` if a deployer's one-off command in an app could read another app. */
  assertMayEnter(layer: string, deployer: PublicKey): Promise<void>
  /**
   * Lists the host's apps, or those `among` others, that every deployer of a layer may deploy too. The signer of the
   * layer's `image` counts even if its key has been removed. Undefined if the layer has no deployer.
   */
  coDeployed(layer: string, image: Digest | undefined, among?: readonly string[]): string[] | undefined
}

export interface IsolationInit extends HostApps {
  readonly images: Pick<Images, 'get'>
  readonly ports: Pick<PortGuard, 'portsOf'> | undefined
  readonly services: ServiceLookup
}

/** The user that a workload's program runs as. Undefined for a container, which cannot see the host's processes. */
const programUser = (workload: Workload | undefined): string | undefined =>
  workload?.runtime !== 'process' || !workload.fromRelease
    ? undefined
    : workload.hasOwnUser
      ? OWN_USER
      : (workload.run.user ?? DEFAULT_USER)

function assertAddsNoPower(
  layer: string,
  workload: Workload,
  deployer: Delegate,
  installed: readonly (Workload | undefined)[],
): void {
  const powers = (each: Workload | undefined): string[] => (each?.runtime === 'container' ? powersOf(each.run) : [])
  const kept = installed.flatMap(powers)
  const added = powers(workload).find(power => !kept.includes(power))
  if (added !== undefined && !mayChooseUser(deployer, 'root'))
    throw new FleetError(
      'unauthorized',
      `a deployer key may not add "${added}" to ${layer}, because it gives power over the host; remove it, or have an operator deploy the first release that has it`,
    )
}

export function createIsolation({ trust: { authority }, labels }: NodeContext, init: IsolationInit): AppIsolation {
  const { config, images, host } = init
  const layerNames = (): string[] => init.layers.all.map(({ name }) => name)
  const placeOf = (layer: string): AppPlace => ({ layer, group: labels().group })
  const currentGrants = (key: PublicKey): Deployer[] => grantsOf(authority()!.policy, [key])

  function signerOf(layer: string, image: Digest): Delegate | undefined {
    const current = authority()
    const grants = current && grantsOfSigner(current, images.get(image), placeOf(layer))
    return grants && delegateOf(grants, placeOf(layer))
  }

  /** Lists the apps with other deployers whose data a user can read. An undeployed app's data counts too. */
  async function exposedTo(user: string, layer: string, deployer: Delegate | undefined): Promise<string[]> {
    const { uid } = isOwnUser(user) ? { uid: await host.ownUsers.find(layer) } : await findAccount(user)
    const policy = authority()?.policy
    const isSeparate = (app: string): boolean =>
      deployer === undefined
        ? policy !== undefined && haveDifferentDeployers(policy, placeOf(layer), app)
        : !deployer.deploys(app)
    const owners = [...(await host.ownUsers.dataOwners())]
    return owners.flatMap(([app, owner]) =>
      app !== layer && (owner === uid || uid === 0) && isSeparate(app) ? app : [],
    )
  }

  /** Undefined if there is nothing to decide: an unprivileged daemon runs every program as itself. */
  async function requestOf(
    layer: string,
    workload: Workload,
    deployer: Delegate | undefined,
    current: Workload | undefined,
  ): Promise<UserRequest | undefined> {
    const user = programUser(workload)
    if (user === undefined || user === OWN_USER || !isRoot()) return undefined
    const present = programUser(current)
    return {
      user,
      deployer,
      isDefault: workload.run.user === undefined,
      runsAs: present === user ? 'asked' : present === OWN_USER ? 'own' : 'other',
      exposed: await exposedTo(user, layer, deployer),
    }
  }

  async function assertMayMount(
    layer: string,
    { runtime, run }: Workload,
    deployer: Delegate,
    installed: readonly (Workload | undefined)[],
  ): Promise<void> {
    // Without root in releaseUsers, the host refuses every host path anyway.
    if (runtime !== 'container' || !host.releaseUsers?.includes('root') || mayChooseUser(deployer, 'root')) return
    const data = host.dataDirectory(layer)
    const mounted = installed.flatMap(each => (each?.runtime === 'container' ? each.run.volumes : []))
    const added = { ...run, volumes: run.volumes.filter(volume => !mounted.includes(volume)) }
    const { volumes } = expandRun(added, { ...(await host.variables()), FLEET_DATA: data })
    const volume = volumes.find(each => mayBeHostPath(each, data))
    if (volume !== undefined)
      throw new FleetError(
        'unauthorized',
        `a deployer key may not add the volume ${volume} to ${layer}, because a path of the host can expose other apps; use a named volume, or have an operator deploy the first release that has it`,
      )
  }

  async function assertOwnsLayer(layer: string, deployer: Delegate): Promise<void> {
    if (deployer.grants.every(({ ofStack }) => ofStack === undefined)) return
    const pins = await readPins(join(config.dataDir, LAYERS, layer, PINNED_SETTINGS))
    const releases = [...pins.values()].map(({ workload }) => workload).filter(({ runtime }) => runtime !== 'nothing')
    assertLayerIsOfStack(deployer, layer, { isConfigured: config.layers[layer] !== undefined, releases })
  }

  async function assertPortsAreFree(
    layer: string,
    workload: Workload,
    deployer: Delegate,
    installed: readonly (Workload | undefined)[],
  ): Promise<void> {
    if (workload.runtime !== 'container') return
    const variables = await host.variables()
    const isOther = (app: string | undefined): boolean => app === undefined || (app !== layer && !deployer.deploys(app))
    const configured = Object.values(config.services).filter(service => isOther(service.layer))
    const apps = layerNames().filter(isOther)
    const declared: NamedPorts[] = [{ name: "the host's configuration", ports: configured.map(rangeOf) }]
    for (const app of apps) {
      const other = await runningWorkload(init, app)
      if (other !== undefined)
        declared.push({ name: `app ${app}`, ports: declaredPorts(expandRun(other.run, variables)) })
    }
    const portsOf = (owner: string) => init.ports?.portsOf(owner) ?? []
    const claimed = [HOST, ...apps].map(owner => ({ name: describeOwner(owner), ports: portsOf(owner) }))
    const mappingsOf = (each: Workload | undefined): string[] =>
      each?.runtime === 'container' ? expandRun(each.run, variables).ports : []
    const [current = [], ...earlier] = installed.map(mappingsOf)
    const had = { current, earlier: earlier.flat(), claimed: portsOf(layer) }
    assertMayChangePorts(layer, mappingsOf(workload), had, { declared, claimed })
  }

  return {
    async verify({ layer, image, workload, installed }, signal) {
      const deployer = signerOf(layer, image)
      const release = images.get(image)?.manifest.release
      if (deployer !== undefined) await assertOwnsLayer(layer, deployer)
      if (deployer === undefined || release === undefined || !workload.fromRelease) return
      await assertMayMount(layer, workload, deployer, installed)
      assertAddsNoPower(layer, workload, deployer, installed)
      await assertPortsAreFree(layer, workload, deployer, installed)
      assertMayOffer(await serviceClashes(release, labels().group, init.services, signal), deployer, placeOf(layer))
      await assertMayJoinStack(workload, installed[0], deployer, placeOf(layer), init.services, signal)
      await assertMayAddAliases(workload, installed[0], deployer, placeOf(layer), init.services, signal)
      const { ledger, manifest } = init.services
      if (!isDeepStrictEqual(workload.run.domains, installed[0]?.run.domains))
        await assertMayClaimDomains(release, deployer, { value: ledger(labels().group), manifest }, signal)
    },
    async needsOwnUser({ layer, image, workload }, current) {
      // Without the image, the workload comes from saved settings, which already hold the answer.
      if (images.get(image) === undefined) return false
      const request = await requestOf(layer, workload, signerOf(layer, image), current)
      return request !== undefined && ownUserCause(request) !== undefined
    },
    async forecast({ layer, kind, release }, key) {
      try {
        const deployer = key === null ? undefined : delegateOf(currentGrants(key), placeOf(layer))
        if (deployer !== undefined) await assertOwnsLayer(layer, deployer)
        if (release === undefined || config.layers[layer] !== undefined) return AS_ASKED
        const [workload, current] = [releaseWorkload(kind, release), await runningWorkload(init, layer)]
        if (deployer !== undefined) {
          await assertMayMount(layer, workload, deployer, [current])
          assertAddsNoPower(layer, workload, deployer, [current])
          await assertPortsAreFree(layer, workload, deployer, [current])
        }
        const request = await requestOf(layer, workload, deployer, current)
        const cause = request && ownUserCause(request)
        const note = request && noteOn(layer, request, cause)
        const changesUser = cause !== undefined && request?.runsAs !== 'own' && programUser(current) !== undefined
        const notes = [note, changesUser && workload.run.preDeploy !== undefined ? preDeployNote(layer) : undefined]
        return {
          hasOwnUser: cause !== undefined,
          problem: null,
          notes: notes.flatMap(text => text?.slice(0, LIMITS.reason) ?? []),
        }
      } catch (error) {
        return { ...AS_ASKED, problem: toFleetError(error).message.slice(0, LIMITS.reason) }
      }
    },
    coDeployed(layer, image, among = layerNames()) {
      const policy = authority()?.policy
      const granted = (policy === undefined ? [] : allGrants(policy)).map(({ key }) =>
        delegateOf(currentGrants(key), placeOf(layer)),
      )
      const signer = image && images.get(image) && signerOf(layer, image)
      const deployers = [...granted.filter(({ deploys }) => deploys(layer)), ...(signer ? [signer] : [])]
      if (deployers.length === 0) return undefined
      return among.filter(app => deployers.every(({ deploys }) => deploys(app)))
    },
    async assertMayEnter(layer, key) {
      const user = programUser(await runningWorkload(init, layer))
      const deployer = delegateOf(currentGrants(key), placeOf(layer))
      if (user === undefined || user === OWN_USER || !isRoot() || mayChooseUser(deployer, user)) return
      const [other] = await exposedTo(user, layer, deployer)
      if (other !== undefined)
        throw new FleetError(
          'unauthorized',
          `a deployer key may not run commands in ${layer} on this host: ${layer} shares its user with ${other}; deploy ${layer} with "user: auto"`,
        )
    },
  }
}

const preDeployNote = (layer: string): string =>
  `the user of ${layer} changes, so its preDeploy command cannot use FLEET_DATA this time; if it needs to, first deploy the current version once without preDeploy`

function noteOn(layer: string, request: UserRequest, cause: OwnUserCause | undefined): string | undefined {
  const { user, isDefault, exposed } = request
  const others = exposed.join(', ')
  if (cause === 'shared')
    return `${layer} gets a user of its own, because it would share ${user} with ${others}, and a deployer key covers only one of them; set "user: auto" to confirm that`
  if (cause === 'not-granted' && !isDefault)
    return `${layer} gets a user of its own, because the deployer key may not choose the user ${user}; set "user: auto", or have an operator add "--users ${user}" to the key's grant if the key may read all that this user can`
  if (cause === undefined && exposed.length > 0)
    return `${layer} shares the user ${user} with ${others}, so a deployer key for one can read the other's data and secrets; set "user: auto"`
  return undefined
}
