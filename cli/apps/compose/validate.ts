// Checks a service's settings as those of a deploy.yaml are checked, and reports problems at their Compose keys.
import { FleetError } from '../../../protocol/errors.ts'
import { type Finding, settingsFile } from '../../input/yaml-file.ts'
import { type DeployFile, deployFileOf } from '../file/file.ts'
import type { Service } from './service.ts'

/** Removing a setting can make another invalid, or let further checks run. */
const MAX_ROUNDS = 4

class Invalid extends FleetError {
  constructor(readonly problems: readonly Finding[]) {
    super('bad-input', problems[0]!.text)
  }
}

/** Builds the service's deploy file. An invalid setting is refused and removed. Returns undefined if that is not enough. */
export function validate(path: string, { draft }: Service): DeployFile | undefined {
  const yaml = settingsFile(path, { content: draft.content, warnings: [], placeOf: at => draft.fieldAt(at).node.place })
  for (let round = 0; round < MAX_ROUNDS; round++) {
    try {
      const file = deployFileOf(path, { ...yaml, refusal: problems => new Invalid(problems) })
      file.assertRunnable(true)
      return file
    } catch (error) {
      if (!(error instanceof Invalid)) throw error
      // The key that should have given the source has been refused already.
      const problems = error.problems.filter(({ path, isMissing }) => !(isMissing && path[0] === 'source'))
      for (const { path, text } of problems) draft.fieldAt(path).refuse(text.replace(`${path.join('.')}: `, ''))
      const invalid = problems.map(({ path }) => path).filter(path => path.length > 1 && draft.get(path) !== undefined)
      if (invalid.length === 0) break
      const distinct = new Map(invalid.map(path => [path.join('.'), path]))
      for (const path of [...distinct.values()].sort((a, b) => Number(b.at(-1)) - Number(a.at(-1)) || 0))
        draft.remove(path)
    }
  }
  return undefined
}
