import { FleetError } from '../../../../protocol/index.ts'
import type { Pausable } from '../data/pause.ts'
import { call, type Engine } from './engine.ts'
import { inspect } from './inspect.ts'

/** `names` are the containers that may be running. */
export const pausableContainers = (engine: Engine, names: readonly string[]): Pausable => ({
  commands: [`${engine.name} pause`, `${engine.name} unpause`],
  containers: { engine: engine.name, names },
  async pauseAll(pause) {
    for (const [name, error] of await pause(names)) {
      const state = (await inspect(engine, name))?.State
      if (state?.Running === true && state.Paused !== true)
        throw new FleetError(
          'unavailable',
          `"${engine.name} pause" failed: ${error}; use data.dump, which needs no pause`,
        )
    }
  },
  async resumeAll() {
    for (const name of names)
      if ((await inspect(engine, name))?.State.Paused === true) await call(engine, ['unpause', name])
  },
})
