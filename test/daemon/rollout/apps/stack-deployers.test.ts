import { expect, test } from 'vitest'
import { assertMayDeployStack } from '../../../../daemon/rollout/apps/stack-deployers.ts'
import { image } from '../../../rollout/ledger/fixtures.ts'
import { draftStack, shop } from '../../../rollout/ledger/stack.ts'

const IN_SHOP = { run: { network: 'private', stack: 'shop' } }
const EMPTY = { run: {} }

/** Checks a plan for shop-web in a deploy of stack shop. The app has had these releases, of which `v1` is in the stack. */
function check(release: object, versions: readonly string[], grant: object = {}): Promise<void> {
  const stack = shop()
  for (const version of versions) stack.roll('web', version)
  const lookup = {
    ledger: () => stack.ledger.value,
    manifest: async (digest: string) => ({ release: digest === image('web:v1') ? IN_SHOP : EMPTY }),
  }
  const { body } = draftStack(stack.ledger, { web: {} })[0]!
  return assertMayDeployStack(body, release as never, [grant as never], lookup as never, AbortSignal.timeout(1_000))
}

test('a key for an app may deploy, undeploy and purge it with its stack', async () => {
  await check(IN_SHOP, [])
  await check(EMPTY, ['v1'])
  await check(EMPTY, ['v1', 'undeployed'])
  await check(EMPTY, [], { ofStack: { stack: 'shop' } })
})

test.each([EMPTY, { run: { stack: 'shop' } }, { run: { network: 'private', stack: 'shop-web' } }])(
  'a key for an app outside a stack may not start a deploy of that stack (%j)',
  release => expect(check(release, ['alone'])).rejects.toMatchObject({ code: 'unauthorized' }),
)
