import type { Route } from './route.ts'

export const UPLOAD_ROUTES = {} as const satisfies Record<string, Route>
