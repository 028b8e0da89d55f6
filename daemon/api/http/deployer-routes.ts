import { explanationText, ORDER, PLAN, SECRET, SECRET_COMPARISON, stackUse } from '../../../protocol/index.ts'
import {
  assertOwnRelease,
  assertOwnSource,
  assertSigner,
  type DeployerRoutes,
  guarded,
  ownImage,
  unscoped,
  whileAllowed,
} from './deployer-guards.ts'

const FLEET: DeployerRoutes = {
  ...unscoped('GET /v1/info', 'GET /v1/version', 'GET /v1/policy'),
  'GET /v1/members': async ({ all, scope }, received, signal) => ({
    members: (await all['GET /v1/members'](received, signal)).members.map(scope.member),
  }),
}

const IMAGES: DeployerRoutes = {
  async 'GET /v1/images'({ all, scope }, received, signal) {
    const named = (await all['GET /v1/images'](received, signal)).images.filter(({ name }) =>
      scope.allows({ app: name }),
    )
    const own = named.map(async image => {
      // A name with a stack's prefix may be that of an image outside the stack.
      if (scope.allows({ app: image.name, stack: null })) return [image]
      const manifest = await all['GET /v1/manifests/:digest']({ params: { digest: image.digest } }, signal)
      return scope.allows({ app: image.name, ...stackUse(manifest) }) ? [image] : []
    })
    return { images: (await Promise.all(own)).flat() }
  },
  async 'GET /v1/images/:ref'({ all, scope }, received, signal) {
    const image = await all['GET /v1/images/:ref'](received, signal)
    scope.demandImage(image.manifest)
    return image
  },
  async 'GET /v1/manifests/:digest'({ all, scope }, received, signal) {
    const manifest = await all['GET /v1/manifests/:digest'](received, signal)
    scope.demandImage(manifest)
    return manifest
  },
  async 'POST /v1/images/:ref/endorsement'(delegation, { params, body }, signal) {
    const ref = await ownImage(delegation, params.ref, signal)
    return delegation.all['POST /v1/images/:ref/endorsement']({ params: { ref }, body }, signal)
  },
  async 'POST /v1/images/:ref/fetch'(delegation, { params }, update, signal) {
    const ref = await ownImage(delegation, params.ref, signal)
    return delegation.all['POST /v1/images/:ref/fetch']({ params: { ref } }, update, signal)
  },
  async 'POST /v1/images/:ref/spare'(delegation, { params, body }, update, signal) {
    const ref = await ownImage(delegation, params.ref, signal)
    return delegation.all['POST /v1/images/:ref/spare']({ params: { ref }, body }, update, signal)
  },
}

const DEPLOYING: DeployerRoutes = {
  async 'GET /v1/rollouts/:group/draft'(delegation, { params, query }, signal) {
    delegation.scope.demand({ group: params.group, layer: query.layer })
    const image = await ownImage(delegation, query.image, signal)
    return delegation.all['GET /v1/rollouts/:group/draft']({ params, query: { ...query, image } }, signal)
  },
  async 'POST /v1/rollouts/:group/preflight'({ all, scope }, { params, query, body }, update, signal) {
    scope.demand({ group: params.group, layer: body.layer })
    const received = { params, query: { ...query, deployer: scope.key }, body }
    return all['POST /v1/rollouts/:group/preflight'](received, update, signal)
  },
  ...guarded('POST /v1/rollouts', async (delegation, { body }, signal) => {
    await assertSigner(delegation, PLAN, body.statement, signal)
    if (body.abort !== undefined) await assertSigner(delegation, ORDER, body.abort, signal)
  }),
  ...guarded('POST /v1/orders', (delegation, { body }, signal) =>
    assertSigner(delegation, ORDER, body.statement, signal),
  ),
}

const STACKS: DeployerRoutes = {
  ...guarded('POST /v1/stacks/:group/placement', ({ scope }, { params: { group }, body }) => {
    scope.demand({ group })
    for (const { layer } of body.apps) scope.demand({ group, layer })
  }),
  ...guarded('POST /v1/stacks', async (delegation, { body }, signal) => {
    for (const plan of body.plans) await assertSigner(delegation, PLAN, plan, signal)
  }),
  async 'GET /v1/stacks/:group'({ all, scope }, received, signal) {
    const { group } = received.params
    scope.demand({ group })
    const { deploys } = await all['GET /v1/stacks/:group'](received, signal)
    return { deploys: deploys.filter(({ steps }) => steps.every(({ app }) => scope.allows({ group, layer: app }))) }
  },
}

const UPLOADS: DeployerRoutes = {
  // These routes need no check: an upload belongs to no app until it is committed, and only the uploader knows the
  // upload id.
  ...unscoped('POST /v1/uploads/missing', 'POST /v1/uploads/open', 'POST /v1/uploads/:id/index'),
  ...unscoped('POST /v1/uploads/:id/chunks', 'POST /v1/uploads/:id/cancel'),
  ...guarded('POST /v1/uploads/:id/commit', ({ scope }, { body }) => assertOwnRelease(scope, body.manifest)),
  async 'GET /v1/uploads/source'({ all, scope }, received, update, signal) {
    const source = await all['GET /v1/uploads/source'](received, update, signal)
    assertOwnSource(scope, source.manifest)
    return source
  },
  ...guarded('POST /v1/uploads/base', async ({ all, scope }, { body }, signal) => {
    const source = await all['GET /v1/uploads/source']({ query: { image: body.source } }, async () => undefined, signal)
    assertOwnSource(scope, source.manifest)
  }),
  ...guarded('POST /v1/uploads/reuse', async ({ all, scope }, { body }, signal) => {
    assertOwnRelease(scope, body.manifest)
    const source = await all['GET /v1/uploads/source']({ query: { image: body.source } }, async () => undefined, signal)
    assertOwnSource(scope, source.manifest)
  }),
}

const ROLLOUTS: DeployerRoutes = {
  async 'GET /v1/rollouts'({ all, scope }, received, signal) {
    const { rollouts, concurrent } = await all['GET /v1/rollouts'](received, signal)
    const visible = (list: typeof rollouts): typeof rollouts =>
      list.filter(({ group }) => scope.allows({ group })).map(scope.status)
    return { rollouts: visible(rollouts), ...(concurrent === undefined ? {} : { concurrent: visible(concurrent) }) }
  },
  async 'GET /v1/rollouts/:group'({ all, scope }, received, signal) {
    scope.demand(received.params)
    return scope.status(await all['GET /v1/rollouts/:group'](received, signal))
  },
  'GET /v1/rollouts/:group/watch': ({ all, scope }, received, update, signal) =>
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
  async 'GET /v1/rollouts/:group/history'({ all, scope }, received, signal) {
    scope.demand(received.params)
    const { group, generations } = await all['GET /v1/rollouts/:group/history'](received, signal)
    const visible = generations.map(past => ({
      ...past,
      reason: scope.reason(past.reason, scope.allows({ group, layer: past.layer })),
    }))
    return { group, generations: visible }
  },
  async 'GET /v1/rollouts/:group/hosts'({ all, scope }, received, signal) {
    scope.demand(received.params)
    const { generation, hosts } = await all['GET /v1/rollouts/:group/hosts'](received, signal)
    return { generation, hosts: scope.ownsGeneration(received.params.group, generation) ? hosts : [] }
  },
  async 'GET /v1/rollouts/:group/explain/:node'({ all, scope }, received, signal) {
    scope.demand({ group: received.params.group })
    const explanation = await all['GET /v1/rollouts/:group/explain/:node'](received, signal)
    // The node is looked up across the whole fleet, so it may not be in the URL's group. Check access to its own
    // group too.
    const { group } = explanation
    scope.demand({ group })
    const parts = (explanation.parts ?? []).filter(({ layer }) => layer === undefined || scope.allows({ group, layer }))
    return {
      ...explanation,
      parts,
      reason: explanationText(parts) || 'the host runs no app that this deployer key may access',
    }
  },
}

const APPS: DeployerRoutes = {
  async 'GET /v1/apps'({ all, scope }, received, signal) {
    const { app, group } = received.query
    scope.demand({ ...(app === undefined ? {} : { app }), ...(group === undefined ? {} : { group }) })
    const { apps, unknown } = await all['GET /v1/apps'](received, signal)
    return {
      apps: apps.filter(({ app, group }) => scope.allows({ app, group })),
      unknown: unknown.filter(group => scope.allows({ group })),
    }
  },
  async 'GET /v1/usage'({ all, scope }, received, signal) {
    const { app, group } = received.query
    scope.demand({ ...(app === undefined ? {} : { app }), ...(group === undefined ? {} : { group }) })
    const { hosts, missing, omitted } = await all['GET /v1/usage'](received, signal)
    const visible = hosts.map(({ group, apps, ...host }) => ({
      ...host,
      group,
      // Their paths and their use would tell of other apps.
      disks: [],
      apps: apps.filter(({ app, stack }) => scope.allows({ group, layer: app, stack })),
    }))
    return {
      hosts: visible.filter(({ apps }) => apps.length > 0),
      missing: missing.filter(({ group }) => scope.allows({ group })),
      omitted,
    }
  },
  async 'GET /v1/secrets/:group'({ all, scope }, received, signal) {
    const { group } = received.params
    scope.demand({ group })
    const answer = await all['GET /v1/secrets/:group'](received, signal)
    return { ...answer, secrets: answer.secrets.filter(({ name }) => scope.allows({ group, secrets: [name] })) }
  },
  ...guarded('GET /v1/secrets/:group/:name/draft', ({ scope }, { params: { group, name } }) =>
    scope.demand({ group, secrets: [name] }),
  ),
  ...guarded('POST /v1/secrets/:group', (delegation, { body }, signal) =>
    assertSigner(delegation, SECRET, body.statement, signal),
  ),
  ...guarded('POST /v1/secrets/:group/compare', (delegation, { params, body }, signal) => {
    delegation.scope.demand(params)
    return assertSigner(delegation, SECRET_COMPARISON, body.statement, signal)
  }),
  async 'GET /v1/data/:group'({ all, scope }, received, signal) {
    const { group } = received.params
    scope.demand({ group })
    const { repositories, activities, kept, unreachable } = await all['GET /v1/data/:group'](received, signal)
    return {
      group,
      repositories: repositories.filter(({ apps, stack }) =>
        apps.every(layer => scope.allows({ group, layer, stack })),
      ),
      activities: activities.filter(({ app }) => scope.allows({ group, layer: app })),
      kept: kept.filter(({ app }) => scope.allows({ group, layer: app })),
      unreachable,
    }
  },
  async 'POST /v1/data/:group/:app/verify'({ all, scope }, received, update, signal) {
    scope.demand(received.params)
    return all['POST /v1/data/:group/:app/verify'](received, update, signal)
  },
  ...guarded('GET /v1/jobs/:group/:app', ({ scope }, { params }) => scope.demand(params)),
  'GET /v1/logs/:group/:app': ({ all, scope }, received, update, signal) =>
    whileAllowed(
      () => scope.demand(received.params),
      signal,
      (guard, until) => all['GET /v1/logs/:group/:app'](received, guard(update), until),
    ),
}

/** The routes that a deployer key may call, within the limits of the key's grants. Any other route is refused. */
export const DEPLOYER_ROUTES: DeployerRoutes = {
  ...FLEET,
  ...IMAGES,
  ...UPLOADS,
  ...DEPLOYING,
  ...STACKS,
  ...ROLLOUTS,
  ...APPS,
}
