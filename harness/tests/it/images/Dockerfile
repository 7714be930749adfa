ARG IMAGE
FROM $IMAGE
RUN mkdir /data && echo of the image >/data/first
ENV A=image B=image
VOLUME /data
WORKDIR /work
ENTRYPOINT ["env", "C=entry"]
