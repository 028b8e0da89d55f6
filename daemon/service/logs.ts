import type { LOG_ROUTES } from '../../protocol/index.ts'
import type { Handlers } from '../api/index.ts'
import type { Scope } from './scope.ts'

export function logHandlers(_scope: Scope): Handlers<keyof typeof LOG_ROUTES> {
  return {}
}
