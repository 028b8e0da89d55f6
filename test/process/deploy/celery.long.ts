import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, writeFiles } from './fleet.ts'

/** Returns a Celery module whose task keeps running until one second after the worker is told to stop. */
const tasks = (port: number): string => `
import os, pathlib, time
from celery import Celery, signals

app = Celery('tasks', broker='redis://127.0.0.1:${port}')
data = pathlib.Path(os.environ['FLEET_DATA'])

@app.task
def slow():
    (data / 'begun').touch()
    while not (data / 'stopping').exists():
        time.sleep(0.1)
    time.sleep(1)
    (data / 'finished').touch()

@signals.worker_ready.connect
def ready(**_):
    if not (data / 'begun').exists():
        slow.delay()

@signals.worker_shutting_down.connect
def stopping(**_):
    (data / 'stopping').touch()
`
const CELERY = '/usr/bin/python3 -m celery -A tasks worker -c 1 --without-mingle --without-gossip'

test.skipIf(lacks('/usr/bin/redis-server', '/usr/lib/python3/dist-packages/celery')).each([
  ['lets Celery finish its task, also behind a shell', undefined, true],
  ['with killMode all ends the task', 'all', false],
])('a restart %s', async (_, killMode, isFinished) => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const host = await box.start({ name: 'n0', init: true, group: 'web' })
  const port = await freePort()
  const redis = { command: `redis-server --bind 127.0.0.1 --port ${port} --save ''`, checks: [{ tcp: `${port}` }] }
  expectExit(await deploy(host, writeFiles(join(box.dir, 'redis'), { a: '' }), { name: 'redis', run: redis }), 0)
  const source = writeFiles(join(box.dir, 'worker'), { 'src/tasks.py': tasks(port) })
  const run = { command: `cd src && ${CELERY}`, stopTimeout: '40s', killMode }
  expectExit(await deploy(host, source, { name: 'worker', run }), 0)
  const has = (file: string): boolean => existsSync(join(host.dir, 'data/worker', file))
  await eventually('the task to begin', () => has('begun'), { seconds: 90 })

  expectExit(await host.ctl('restart', 'worker'), 0)
  expect(has('finished')).toBe(isFinished)
})
