import { INVITE_ROUTES } from '../../../../../protocol/api/invites.ts'
import { JOB_ROUTES } from '../../../../../protocol/api/jobs.ts'
import { SECRET_ROUTES } from '../../../../../protocol/api/secrets.ts'
import { DNS_ROUTES } from '../../../../../protocol/api/services.ts'
import { STACK_ROUTES } from '../../../../../protocol/api/stacks.ts'
import {
  ALERT_ROUTES,
  APP_ROUTES,
  DATA_ROUTES,
  LOG_ROUTES,
  UPLOAD_ROUTES,
  USAGE_ROUTES,
} from '../../../../../protocol/index.ts'

/** Routes that the fake does not implement, because they are tested against real daemons. They return `not-found`. */
export const UNFAKED_ROUTES = {
  ...ALERT_ROUTES,
  ...APP_ROUTES,
  ...DATA_ROUTES,
  ...DNS_ROUTES,
  ...INVITE_ROUTES,
  ...JOB_ROUTES,
  ...LOG_ROUTES,
  ...SECRET_ROUTES,
  ...STACK_ROUTES,
  ...UPLOAD_ROUTES,
  ...USAGE_ROUTES,
} as const
