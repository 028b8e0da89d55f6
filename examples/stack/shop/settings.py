import secrets

# The host and the password come from PGHOST and PGPASSWORD.
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "shop", "CONN_MAX_AGE": 600}
}
INSTALLED_APPS = ["orders"]
ROOT_URLCONF = "orders.views"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
USE_TZ = True
TIME_ZONE = "UTC"
# The ingress passes on only its own domain.
ALLOWED_HOSTS = ["*"]
# This app signs nothing. One with sessions takes its key from a secret.
SECRET_KEY = secrets.token_hex()
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["stderr"]},
}
