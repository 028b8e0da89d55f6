import {
  type Digest,
  FleetError,
  type FleetId,
  ORDER,
  open,
  PLAN,
  type RouteName,
  type StatementKind,
} from '../../protocol/index.ts'
import type { Deployers } from './deployer.ts'
import type { DeployerScope } from './deployer-scope.ts'
import type { Handler, Handlers } from './handlers.ts'

/** What a route is answered from: the unrestricted handlers, and the caller's scope. */
export interface Delegation {
  readonly all: Handlers<RouteName>
  readonly scope: DeployerScope
  readonly deployers: Deployers
}

type Table = { readonly [N in RouteName]?: (delegation: Delegation) => Handler<N> }

const FLEET: Table = {
  'GET /v1/info': ({ all }) => all['GET /v1/info'],
  'GET /v1/version': ({ all }) => all['GET /v1/version'],
  'GET /v1/policy': ({ all }) => all['GET /v1/policy'],
  'GET /v1/members':
    ({ all, scope }) =>
    async (received, signal) => ({
      members: (await all['GET /v1/members'](received, signal)).members.map(scope.member),
    }),
}

const IMAGES: Table = {
  'GET /v1/images':
    ({ all, scope }) =>
    async (received, signal) => ({
      images: (await all['GET /v1/images'](received, signal)).images.filter(({ name }) => scope.allows({ app: name })),
    }),
  'GET /v1/images/:ref':
    ({ all, scope }) =>
    async (received, signal) => {
      const image = await all['GET /v1/images/:ref'](received, signal)
      scope.demandImage(image.manifest)
      return image
    },
  'GET /v1/manifests/:digest':
    ({ all, scope }) =>
    async (received, signal) => {
      const manifest = await all['GET /v1/manifests/:digest'](received, signal)
      scope.demandImage(manifest)
      return manifest
    },
  'POST /v1/images/:ref/endorsement':
    delegation =>
    async ({ params, body }, signal) => {
      const ref = await ownImage(delegation, params.ref, signal)
      return delegation.all['POST /v1/images/:ref/endorsement']({ params: { ref }, body }, signal)
    },
  'POST /v1/images/:ref/fetch':
    delegation =>
    async ({ params }, update, signal) => {
      const ref = await ownImage(delegation, params.ref, signal)
      return delegation.all['POST /v1/images/:ref/fetch']({ params: { ref } }, update, signal)
    },
}

const DEPLOYING: Table = {
  'GET /v1/rollouts/:group/draft':
    delegation =>
    async ({ params, query }, signal) => {
      delegation.scope.demand({ group: params.group, layer: query.layer })
      const image = await ownImage(delegation, query.image, signal)
      return delegation.all['GET /v1/rollouts/:group/draft']({ params, query: { ...query, image } }, signal)
    },
  'POST /v1/rollouts/:group/preflight':
    ({ all, scope }) =>
    (received, signal) => {
      scope.demand({ group: received.params.group, layer: received.body.layer })
      return all['POST /v1/rollouts/:group/preflight'](received, signal)
    },
  'POST /v1/rollouts': delegation => async (received, signal) => {
    await assertSigner(delegation, PLAN, received.body.statement, signal)
    return delegation.all['POST /v1/rollouts'](received, signal)
  },
  'POST /v1/orders': delegation => async (received, signal) => {
    await assertSigner(delegation, ORDER, received.body.statement, signal)
    return delegation.all['POST /v1/orders'](received, signal)
  },
}

const ROLLOUTS: Table = {
  'GET /v1/rollouts':
    ({ all, scope }) =>
    async (received, signal) => {
      const { rollouts } = await all['GET /v1/rollouts'](received, signal)
      return { rollouts: rollouts.filter(({ group }) => scope.allows({ group })).map(scope.status) }
    },
  'GET /v1/rollouts/:group':
    ({ all, scope }) =>
    async (received, signal) => {
      scope.demand(received.params)
      return scope.status(await all['GET /v1/rollouts/:group'](received, signal))
    },
  'GET /v1/rollouts/:group/watch':
    ({ all, scope }) =>
    (received, update, signal) =>
      whileAllowed(
        () => scope.demand(received.params),
        signal,
        (guard, until) =>
          all['GET /v1/rollouts/:group/watch'](
            received,
            guard(status => update(scope.status(status))),
            until,
          ),
      ),
  'GET /v1/rollouts/:group/history':
    ({ all, scope }) =>
    async (received, signal) => {
      scope.demand(received.params)
      const { group, generations } = await all['GET /v1/rollouts/:group/history'](received, signal)
      const visible = generations.map(past => ({
        ...past,
        reason: scope.reason(past.reason, scope.allows({ group, layer: past.layer })),
      }))
      return { group, generations: visible }
    },
  'GET /v1/rollouts/:group/hosts':
    ({ all, scope }) =>
    async (received, signal) => {
      scope.demand(received.params)
      const { generation, hosts } = await all['GET /v1/rollouts/:group/hosts'](received, signal)
      return { generation, hosts: scope.ownsGeneration(received.params.group, generation) ? hosts : [] }
    },
  'GET /v1/rollouts/:group/explain/:node':
    ({ all, scope }) =>
    async (received, signal) => {
      scope.demand({ group: received.params.group })
      const explanation = await all['GET /v1/rollouts/:group/explain/:node'](received, signal)
      // The node is looked up in the whole fleet.
      const { group, node } = explanation
      scope.demand({ group })
      const { members } = await all['GET /v1/members']({}, signal)
      const layers = members.find(({ id }) => id === node)?.layers.map(({ layer }) => layer) ?? []
      return {
        ...explanation,
        reason: ownSentences(explanation.reason, layers, layer => scope.allows({ group, layer })),
      }
    },
}

const APPS: Table = {
  'GET /v1/apps':
    ({ all, scope }) =>
    async (received, signal) => {
      const { app, group } = received.query
      scope.demand({ ...(app === undefined ? {} : { app }), ...(group === undefined ? {} : { group }) })
      const { apps, unknown } = await all['GET /v1/apps'](received, signal)
      return { apps: apps.filter(scope.allows), unknown: unknown.filter(group => scope.allows({ group })) }
    },
  'GET /v1/logs/:group/:app':
    ({ all, scope }) =>
    (received, update, signal) =>
      whileAllowed(
        () => scope.demand(received.params),
        signal,
        (guard, until) => all['GET /v1/logs/:group/:app'](received, guard(update), until),
      ),
}

/** The routes that a deployer key may call, each limited to its grants. Any other route is refused. */
export const DEPLOYER_ROUTES: Table = { ...FLEET, ...IMAGES, ...DEPLOYING, ...ROLLOUTS, ...APPS }

/** The digest of an image of the caller's apps. Callers pass it on, because a name could move after the check. */
async function ownImage({ all, scope, deployers }: Delegation, ref: string, signal: AbortSignal): Promise<Digest> {
  const digest = /^[0-9a-f]{64}$/.test(ref) ? (ref as Digest) : deployers.resolve(ref)
  scope.demandImage(await all['GET /v1/manifests/:digest']({ params: { digest } }, signal))
  return digest
}

/** The daemon checks what the signer may do. This keeps a deployer from submitting a statement of somebody else. */
async function assertSigner<T>(
  { all, scope }: Delegation,
  kind: StatementKind<T>,
  statement: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  const { fleet } = await all['GET /v1/info']({}, signal)
  if (!open(kind, fleet as string as FleetId, statement).signers.includes(scope.key))
    throw new FleetError('unauthorized', 'a deployer key may only submit what it has signed; use the API token')
}

type Guard = <U>(update: (value: U) => Promise<void>) => (value: U) => Promise<void>

/** Runs a stream, and ends it with the error of `demand` instead of sending an update that is no longer allowed. */
async function whileAllowed<R>(
  demand: () => void,
  signal: AbortSignal,
  stream: (guard: Guard, signal: AbortSignal) => Promise<R>,
): Promise<R> {
  demand()
  const revoked = new AbortController()
  const guard: Guard = update => async value => {
    try {
      demand()
    } catch (error) {
      return revoked.abort(error)
    }
    await update(value)
  }
  return stream(guard, AbortSignal.any([signal, revoked.signal])).finally(() => revoked.signal.throwIfAborted())
}

/** An explanation is `LAYER: text; LAYER: text`, or about the whole host. Drops the parts about other layers. */
function ownSentences(text: string, layers: readonly string[], isOwn: (layer: string) => boolean): string {
  let isShown = true
  const shown = text.split('; ').filter(sentence => {
    const layer = layers.find(name => sentence.startsWith(`${name}: `))
    if (layer !== undefined) isShown = isOwn(layer)
    return isShown
  })
  return shown.join('; ') || 'it runs no app of this deployer key'
}
