FROM localhost/clients
COPY bin/ /usr/local/bin/
COPY cgi-bin/ /www/cgi-bin/
RUN mkdir /uploads && echo placeholder > /uploads/default.txt && chown -R app /uploads
USER app
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
