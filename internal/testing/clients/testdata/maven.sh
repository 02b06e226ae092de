# Java ignores HOME.
export MAVEN_OPTS="-Duser.home=$HOME -XX:TieredStopAtLevel=1"

trust_store

# Debian's repository stands in for Maven Central.
debian=/usr/share/maven-repo
central="<id>central</id><url>file://$debian</url>"
repositories="<repositories><repository>$central</repository></repositories>
	<pluginRepositories><pluginRepository>$central</pluginRepository></pluginRepositories>"
plugin() {
	version=$(ls "$debian/org/apache/maven/plugins/$1" | grep '^[0-9]' | sort -V | tail -n 1)
	echo "<plugin><artifactId>$1</artifactId><version>$version</version></plugin>"
}

# Maven finds a snapshot only through maven-metadata.xml.
parent='<groupId>example</groupId><artifactId>parent</artifactId><version>1.0-SNAPSHOT</version>'

writer() {
	cat >pom.xml <<END
<project>
	<modelVersion>4.0.0</modelVersion>$parent<packaging>pom</packaging>$repositories
	<build><plugins>$(plugin maven-install-plugin)$(plugin maven-deploy-plugin)</plugins></build>
</project>
END
	step 1
	step 2
	cp pom.xml "$shared"
}

reader() {
	cat >pom.xml <<END
<project>
	<modelVersion>4.0.0</modelVersion><parent>$parent</parent><artifactId>shop</artifactId><packaging>pom</packaging>$repositories
</project>
END
	step 1
	step 3
	cmp ~/.m2/repository/example/parent/1.0-SNAPSHOT/parent-1.0-SNAPSHOT.pom "$shared/pom.xml"
}
