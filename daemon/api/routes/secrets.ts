import {
  type Digest,
  FleetError,
  millis,
  type NodeId,
  notifyNameOf,
  type SECRET_ROUTES,
  type Secret,
  type SecretView,
  type Statement,
  secretsOf,
  secretTitle,
} from '../../../protocol/index.ts'
import { type App, appsOf, isOver } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { isTrusted, openNewEntry, type SecretEntry, versionsToKeep } from '../../host/secrets/index.ts'
import { outdatedSecretsIn } from '../../rollout/apps/index.ts'
import { declaredBy } from '../../rollout/ingress/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'
import { auditRefusal } from './refusals.ts'

/** The time limit for finding which releases use a secret, which reads the ledger and the releases' manifests. */
const USAGE_TIMEOUT_MS = 4_000

/** A release listed in a group's ledger. `isCurrent` is true if hosts run it or are about to. */
interface Use {
  readonly app: string
  readonly image: Digest
  readonly isCurrent: boolean
}

interface Usage {
  /** The secret's versions that are used by any release in the ledger. */
  readonly versions: readonly Digest[]
  /** The apps whose current release uses the secret. */
  readonly apps: readonly string[]
  /** Set if a lookup failed, in which case `versions` and `apps` may be incomplete. */
  readonly lookupError: FleetError | undefined
}

/** `fleetctl notify` manages these, and no release uses them. */
const isNotifyTarget = ({ name }: Secret): boolean => notifyNameOf(name) !== undefined

function usesOf({ layer, target, history, phase, stopped }: App): Use[] {
  // An aborted rollout's release still counts as current, because some hosts keep running it.
  const unfinished = !isOver(phase) || (phase === 'aborted' && !stopped) ? history.at(-1) : undefined
  return [
    ...(target === null ? [] : [{ app: layer, image: target.image, isCurrent: true }]),
    ...history.map(past => ({ app: past.layer, image: past.image, isCurrent: past === unfinished })),
  ]
}

/** Finds which releases in the group's ledger use a secret. */
async function usageOf(
  { rollouts: { groups, appPeers } }: ServerDeps,
  { group, name }: Pick<Secret, 'group' | 'name'>,
  outer: AbortSignal,
): Promise<Usage> {
  const signal = timeLimit(USAGE_TIMEOUT_MS, outer)
  const ledger = await groups.read(group, signal).catch(() => null)
  const known = ledger ?? groups.known(group)
  const releases = await Promise.all(
    (known === undefined ? [] : appsOf(known).flatMap(usesOf)).map(async use => {
      const manifest = await appPeers.manifest(use.image, signal)
      const release = manifest?.release
      const isCertificate = release && declaredBy(release).domains.some(({ certificate }) => certificate === name)
      return { ...use, isKnown: manifest !== undefined, version: release && secretsOf(release)[name], isCertificate }
    }),
  )
  const users = releases.filter(({ version }) => typeof version === 'string')
  const served = releases.filter(({ isCertificate }) => isCertificate)
  const unknown = releases.find(({ isCurrent, isKnown }) => isCurrent && !isKnown)
  return {
    versions: [...new Set(users.map(({ version }) => version!))],
    apps: [...new Set([...users, ...served].filter(({ isCurrent }) => isCurrent).map(({ app }) => app))],
    lookupError:
      ledger === null
        ? new FleetError('no-quorum', `the ledger of group ${group} has no quorum`)
        : unknown && new FleetError('unavailable', `no reachable member has the current release of ${unknown.app}`),
  }
}

async function assertUnused(deps: ServerDeps, secret: Secret, signal: AbortSignal): Promise<void> {
  const { apps, lookupError } = await usageOf(deps, secret, signal)
  if (apps.length > 0)
    throw new FleetError(
      'conflict',
      `cannot remove secret ${secretTitle(secret.name)}: it is used by the current release of ${apps.join(', ')}; first deploy a release without it, or undeploy the app`,
    )
  if (lookupError !== undefined)
    throw new FleetError(
      lookupError.code,
      `cannot tell whether a release uses secret ${secretTitle(secret.name)}: ${lookupError.message}; try again when the group's hosts are reachable`,
    )
}

/** A grant lists the hosts that a deployer may start with. It may not bring back one that an operator has dropped. */
async function assertAddsNoHost({ cluster, host }: ServerDeps, secret: Secret, signal: AbortSignal): Promise<void> {
  const current = (await host.secrets.catalog(secret.group, secret.name, signal)).newest.get(secret.name)
  if (current?.body.payload == null || !isTrusted(cluster.trust.demand(), current)) return
  if (secret.hosts.every(node => current.body.hosts.includes(node))) return
  throw new FleetError(
    'unauthorized',
    `a deployer key may not give secret ${secretTitle(secret.name)} to more hosts; have an operator set it with --allow-host`,
  )
}

export function secretHandlers(deps: ServerDeps): Handlers<keyof typeof SECRET_ROUTES> {
  const { cluster, host } = deps
  const { trust, audit } = cluster
  const { members, nameOf } = memberFinder(cluster)

  const viewOf = (statement: Statement<Secret>): SecretView => ({
    name: statement.body.name,
    version: statement.id,
    setAt: statement.clock,
    setBy: statement.signers,
    trusted: isTrusted(trust.demand(), statement),
    hosts: statement.body.hosts.map(node => ({ node, name: nameOf(node) })),
  })

  /** False if a node was revoked or moved to another group. True for an unknown node, which may just be powered off. */
  function isStillIn(group: string, node: NodeId): boolean {
    return !trust.demand().revoked.has(node) && (members().find(node)?.group ?? group) === group
  }

  return {
    async 'GET /v1/secrets/:group'({ params }, signal) {
      trust.demand()
      const { newest, unreachable } = await host.secrets.catalog(params.group, null, signal)
      const secrets = [...newest.values()]
        .filter(({ body }) => body.payload !== null && !isNotifyTarget(body))
        .map(viewOf)
      return { secrets: secrets.sort((a, b) => a.name.localeCompare(b.name, 'en')), unreachable }
    },

    async 'GET /v1/secrets/:group/:name/draft'({ params: { group, name } }, signal) {
      const authority = trust.demand()
      const [{ newest }, { versions, lookupError }] = await Promise.all([
        host.secrets.catalog(group, name, signal),
        usageOf(deps, { group, name }, signal),
      ])
      const current = newest.get(name)
      // Reuse the secret's host list only if a current key signed it. fleetctl re-signs the list without review,
      // so a former operator could otherwise add a host to it.
      const hosts = current !== undefined && isTrusted(authority, current) ? current.body.hosts : undefined
      const isSet = current !== undefined && current.body.payload !== null
      return {
        isSet,
        after: current?.clock ?? millis(0),
        hosts: (hosts ?? []).filter(node => isStillIn(group, node)),
        ...(isSet && hosts !== undefined && { inherited: true as const }),
        keep: versionsToKeep(current, { versions, isComplete: lookupError === undefined }),
      }
    },

    'POST /v1/secrets/:group/compare': async ({ params, body }, signal) => ({
      matches: await host.secrets.compare(params.group, body.statement, signal),
    }),

    async 'POST /v1/secrets/:group'({ params: { group }, body }, signal) {
      const authority = trust.demand()
      let entry!: SecretEntry
      await auditRefusal(audit, 'secret-refused', `a change to a secret of group ${group}`, async () => {
        entry = openNewEntry(authority, body.statement, body.payload ?? null, deps.node.now())
        if (entry.statement.body.group !== group)
          throw new FleetError(
            'bad-input',
            `the change to the secret was signed for group ${entry.statement.body.group}, but submitted to group ${group}`,
          )
        if (entry.payload === null && !isNotifyTarget(entry.statement.body))
          await assertUnused(deps, entry.statement.body, signal)
        if (!entry.statement.signers.some(key => authority.policy.operators.includes(key)))
          await assertAddsNoHost(deps, entry.statement.body, signal)
      })
      const { id, body: secret } = entry.statement
      const hosts = await host.secrets.publish(entry, signal)
      outdatedSecretsIn(host.secrets).changed(group)
      return { name: secret.name, version: id, hosts }
    },
  }
}
