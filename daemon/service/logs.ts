import { FleetError, type LOG_ROUTES } from '../../protocol/index.ts'
import type { Handlers } from '../api/index.ts'
import type { Scope } from './scope.ts'

export function logHandlers(_scope: Scope): Handlers<keyof typeof LOG_ROUTES> {
  return {
    async 'GET /v1/logs/:group/:app'() {
      throw new FleetError('unavailable', 'this build cannot read logs yet')
    },
  }
}
