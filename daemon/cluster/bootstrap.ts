import { createFleetGenesis, FleetError, isToken, millis, parseToken, toFleetError } from '../../protocol/index.ts'
import { parseAddress } from '../network/index.ts'
import type { JoinLifecycle } from './join.ts'
import type { NodeContext } from './node-context.ts'
import { loadOrCreateOperatorKey } from './operator-key.ts'

export interface BootstrapSettings {
  readonly init: boolean
  /** Path of the key file for `init`. */
  readonly operatorKey: string
  /** The values of `--join`: invite tokens and member addresses. */
  readonly join: readonly string[]
}

/** At startup: rejoins the stored fleet or creates one for `--init`, and then applies `--join`. */
export async function bootstrap(
  node: NodeContext,
  lifecycle: JoinLifecycle,
  settings: BootstrapSettings,
): Promise<void> {
  const { trust, network, directory, now, log } = node
  const { operatorKey } = settings
  if (trust.authority() !== undefined) await lifecycle.resume()
  // An invite overrides `init`, which may come from a configuration file that all hosts share.
  else if (settings.init && !settings.join.some(isToken)) {
    await assertNeverJoined(node)
    await lifecycle.enter(createFleetGenesis(await loadOrCreateOperatorKey(operatorKey), network.self, now()))
    log.info(
      { fleet: trust.demand().fleet, operatorKey },
      'created a new fleet; keep the operator key safe, because the fleet cannot be managed without it',
    )
  }
  for (const invite of settings.join.filter(isToken)) await joinWithInvite(node, lifecycle, invite)
  for (const target of settings.join.filter(target => !isToken(target))) {
    lifecycle.seek(parseAddress(target))
    if (directory.members() === undefined)
      log.warn(
        { target },
        'cannot join by address: this daemon has no certificate yet and needs an invite (run "fleetctl invite" on a member)',
      )
  }
}

async function joinWithInvite(node: NodeContext, lifecycle: JoinLifecycle, invite: string): Promise<void> {
  const isNew = node.trust.authority() === undefined
  // Ignore the invite's expiry on later starts: a host that has not reached a peer yet still needs the addresses in the
  // invite.
  const token = parseToken(invite, isNew ? node.now() : millis(0))
  try {
    await lifecycle.enter(token)
  } catch (error) {
    const { code, message } = toFleetError(error)
    if (isNew || code !== 'unauthorized') throw error
    node.log.warn(`ignoring the invite in --join and keeping this host's membership: ${message}`)
    node.directory.members()!.join(token.bootstrap)
  }
}

/**
 * Throws if this node has been in a fleet before. This stops a leftover `init` setting from creating a second fleet
 * after the membership file is lost.
 */
async function assertNeverJoined({ dataDir }: NodeContext): Promise<void> {
  if ((await dataDir.readFile('group')) === undefined) return
  throw new FleetError(
    'corrupt',
    `${dataDir.path}/state/fleet is missing, but this node has been in a fleet before; start fleetd with --join and a new invite: the node keeps its identity and its data`,
  )
}
