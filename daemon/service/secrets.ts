import type { SECRET_ROUTES } from '../../protocol/index.ts'
import type { Handlers } from '../api/index.ts'
import type { Scope } from './scope.ts'

export function secretHandlers(_scope: Scope): Handlers<keyof typeof SECRET_ROUTES> {
  return {}
}
