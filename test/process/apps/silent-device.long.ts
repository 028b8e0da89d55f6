import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { deployOf, startsOf } from './support.ts'

test('a deploy succeeds right after a device of another group stops answering', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts = [{}, { group: 'staging' }, { group: 'ships', class: 'intermittent' }]
  const [web, , ship] = await webFleet(box, 3, index => ({ ...hosts[index], flags: ['--profile', 'lan'] }))
  const deploy = (version: string) => web.ctl(...deployOf(box, 'shop', version, { rollout: { deadline: '20s' } }))
  expectExit(await deploy('v1'), 0)

  ship.kill('SIGSTOP')
  const result = await deploy('v2').finally(() => ship.kill('SIGCONT'))
  expectExit(result, 0)
  expect(startsOf(web, 'shop').map(({ version }) => version)).toEqual(['v1', 'v2'])
})

test('a device that does not answer is not counted as healthy', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const [web, ship] = await webFleet(box, 2, index => (index === 0 ? {} : { class: 'intermittent' }))
  expectExit(await web.ctl(...deployOf(box, 'shop', 'v1')), 0)
  ship.kill('SIGKILL')
  const app = await eventually(
    'the device to be missed',
    async () => {
      const [app] = (await web.json('status', 'shop')).apps
      return app.hosts.some(({ lastSeen }) => lastSeen !== undefined) && app
    },
    { seconds: 90 },
  )
  expect(app).toMatchObject({ onTarget: 2, healthy: 1, hosts: [{ reachable: true }, { reachable: true }] })
})
